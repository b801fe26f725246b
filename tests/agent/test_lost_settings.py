"""A setting of Consul works or is refused, unless its absence changes no result."""

import json

import pytest

from gossip.agent.config.merge_sources import load_settings
from gossip.errors import ConfigError

UPSTREAM = {"destination_name": "db", "datacenter": "dc2", "local_bind_port": 9191}
SIDECAR = {"sidecar_service": {"proxy": {"upstreams": [UPSTREAM]}}}
NO_DNS, NO_HTTP = {"ports": {"dns": -1}}, {"http": "off"}
BOTH = {"http": "127.0.0.1:8500", "dns": "127.0.0.1:8600"}
WAN = {"wan": "127.0.0.1:8302"}

# The setting, the words of its refusal, and a later file with which the agent starts.
LOST = [
    ({"domain": "corp.example."}, r"domain: .* not for \.corp\.example", NO_DNS),
    ({"domain": "corp"}, "domain: is not supported", {"domain": "Consul."}),
    ({"alt_domain": "dc"}, r"alt_domain: .* not for \.dc", {"serve": False}),
    ({"recursors": ["192.0.2.53"]}, "recursors: .*forward only .consul", NO_DNS),
    ({"client_addr": "0.0.0.0"}, "client_addr: .*set 'http' .*; DNS .*:8600", BOTH),
    ({"addresses": {"http": "unix:///a.sock"}}, "addresses: .*set 'http'", NO_HTTP),
    ({"ports": {"http": "eighty"}}, "ports: http must be 1 to", {"ports": {"http": 80}}),
    ({"ports": {"https": 8501}}, "ports: .*for HTTPS", {"http_cert_file": "a.pem"}),
    ({"ports": {"https": 8501, "http": -1}}, "ports: .*for HTTPS", {"ports": {"https": -1}}),
    ({"http_config": {"response_headers": {"A": "b"}}}, "http_config: .*headers", NO_HTTP),
    ({"http_api_response_headers": {"A": "b"}}, "response_headers: .*headers", NO_HTTP),
    ({"retry_join_wan": ["192.0.2.1"]}, "retry_join_wan: .*'wan_join'", WAN),
    ({"translate_wan_addrs": True}, "translate_wan_addrs: ", {"translate_wan_addrs": "false"}),
    ({"serf_lan": "192.0.2.2"}, "serf_lan: .*'bind'", {"bind_addr": "127.0.0.2"}),
    ({"partition": "team"}, "partition: is not", {"partition": "default"}),
    ({"segment": "alpha"}, "segment: is not", {"segment": ""}),
    ({"pid_file": "consul.pid"}, "pid_file: is not", {"pid_file": ""}),
    ({"auto_reload_config": True}, "`gossip reload`", {"auto_reload_config": False}),
    ({"tagged_addresses": {"lan": "192.0.2.2"}}, "one address", {"tagged_addresses": {}}),
    ({"connect": {"ca_provider": "vault"}}, "connect: ", {"connect": {"ca_provider": "consul"}}),
    ({"enable_script_checks": True}, "give --http-token-file", NO_HTTP),
    ({"node_meta": {"a": "x" * 400}}, "node_meta: .*not fit: a", {"node_meta": {"a": "x"}}),
    (
        {"retry_join": ["192.0.2.1"], "datacenter": "dc1"},
        "retry_join: .*cannot join other machines",
        {"bind_addr": "192.0.2.2", "plaintext": True},
    ),
]


@pytest.fixture
def load(tmp_path):
    def load(*files, **flags):
        for number, given in enumerate(files):
            (tmp_path / f"{number}.json").write_text(json.dumps(given))
        return load_settings(flags, folders=[str(tmp_path)], environment={})

    return load


@pytest.mark.parametrize(("given", "said", "later"), LOST, ids=lambda each: str(each)[:30])
def test_it_is_refused_by_name_only_while_it_would_change_a_result(load, given, said, later):
    with pytest.raises(ConfigError, match=said):
        load(given)
    assert not load(given, later).is_impaired


def test_upstreams_are_refused_with_the_command_that_opens_their_ports(load):
    with pytest.raises(ConfigError, match=r"run `gossip connect web --upstream db\.dc2:9191`"):
        load({"service": {"name": "web", "port": 80, "connect": SIDECAR}})
    load({"service": {"name": "web", "port": 80, "connect": {"sidecar_service": {}}}})


def test_the_ports_of_http_and_dns_work_unless_an_option_says_otherwise(load):
    files = {"ports": {"http": 8580}, "client_addr": "127.0.0.1"}, {"ports": [{"dns": 53}]}
    agent = load(*files).agent
    assert (agent.http, agent.dns) == ("127.0.0.1:8580", "127.0.0.1:53")
    assert load(*files, http="127.0.0.1:8501").agent.http == "127.0.0.1:8501"


def test_a_usual_file_of_a_server_starts(load):
    given = {
        "server": True,
        "bootstrap_expect": 3,
        "data_dir": "data",
        "node_id": "1",
        "ui_config": {"enabled": True},
        "telemetry": {"disable_hostname": True},
        "connect": {"enabled": True},
        "ports": {"grpc": 8502, "https": -1, "http": 8500},
        "performance": {"raft_multiplier": 1},
        "recursors": [],
        "retry_join_wan": [],
        "primary_datacenter": "dc1",
        "addresses": {"grpc": "0.0.0.0"},
        "enable_syslog": True,
    }
    assert not load(given).is_impaired


def test_a_file_of_serf_starts_with_all_that_does_nothing_here(load):
    given = {
        "discover": "web",
        "interface": "eth0",
        "retry_join": ["192.0.2.1"],
        "enable_syslog": True,
        "syslog_facility": "LOCAL0",
        "retry_max_attempts": 3,
        "statsite_addr": "a:1",
        "statsd_addr": "a:2",
        "rpc_addr": "0.0.0.0:7373",
    }
    assert load(given | {"rpc_auth": "x" * 16}).is_impaired
