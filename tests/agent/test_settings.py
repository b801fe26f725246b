"""Where the settings of an agent come from, who wins, and what is said of those that do not fit."""

from __future__ import annotations

import json
import logging
import re
from pathlib import Path
from typing import Any
from unittest.mock import Mock, call

import click
import pytest

import gossip
from gossip._util.settings_schema import Seconds, Switch
from gossip._util.text import duration
from gossip.agent.components.keys_and_tags import init_keyring_file
from gossip.agent.config.merge_sources import load_settings, variable_name
from gossip.agent.config.option_names import flag_for, format_config_error, in_options
from gossip.agent.config.validate import Settings
from gossip.agent.lifecycle import Agent
from gossip.agent.logs import JsonFormatter, OneLineFormatter
from gossip.agent.serf_or_bare import Mode
from gossip.agent.settings import ALL, from_text
from gossip.cli import agent as agent_command
from gossip.cli.agent import command

TOML = """\
name = "from-file"
seeds = ["10.0.0.5", "10.0.0.6"]
probe_interval = "1500ms"
log_level = "info"
event_handlers = ["member-join=join.sh"]

[tags]
role = "web"
zone = "b"
"""

SERF = {
    "node_name": "web-1",
    "role": "web",
    "tags": {"zone": "b"},
    "bind": "127.0.0.1:7946",
    "encrypt_key": "AAECAwQFBgcICQoLDA0ODw==",
    "log_level": "WARN",
    "rpc_addr": "127.0.0.1:7373",
    "protocol": 4,
    "start_join": ["10.0.0.5"],
    "retry_join": ["10.0.0.6"],
    "retry_interval": "10s",
    "reconnect_interval": "1m30s",
    "event_handlers": ["user:deploy=deploy.sh"],
    "skip_leave_on_interrupt": True,
    "disable_name_resolution": True,
    "validate_node_names": True,
    "enable_compression": True,
}


def test_an_agent_that_serves_nothing_can_have_a_data_dir(tmp_path: Path) -> None:
    folder = tmp_path / "new"
    settings = load_settings({"data_dir": str(folder), "serve": "off"}, environment={})
    for read, is_made in (settings.for_dry_run, False), (lambda: settings, True):
        agent = Agent(read, reloads=False)
        assert isinstance(agent.node, gossip.Node)
        assert agent.node.config.state
        assert folder.exists() == is_made  # the node writes there


def saved(folder: Path, text: str, name: str = "agent.toml", encoding: str = "utf-8") -> str:
    path = folder / name
    path.write_bytes(text.encode(encoding))
    return str(path)


def read(*files: str, flags: dict[str, object] | None = None, **environment: str) -> Settings:
    return load_settings(flags or {}, files, environment=environment)


def refusal(*files: str, **environment: str) -> str:
    with pytest.raises(gossip.ConfigError) as refused:
        read(*files, **environment)
    return format_config_error(refused.value)


def test_flags_win_over_the_environment_and_that_over_files(tmp_path: Path) -> None:
    file = saved(tmp_path, TOML)
    settings = read(file)
    config = settings.node_config()
    assert isinstance(config, gossip.NodeConfig)
    assert (config.name, config.seeds) == ("from-file", ("10.0.0.5", "10.0.0.6"))
    assert (config.probe_interval, settings.agent.log_level) == (1.5, "info")
    around = {"GOSSIP_PROBE_INTERVAL": "2", "GOSSIP_LOG_LEVEL": "error", "GOSSIP_TAGS": "zone=c"}
    settings = read(file, flags={"probe_interval": "3"}, **around)
    config = settings.node_config()
    assert isinstance(config, gossip.NodeConfig)
    assert (config.probe_interval, settings.agent.log_level) == (3.0, "error")
    assert config.tags == {"role": "web", "zone": "c"}


def test_what_the_library_reads_of_the_environment_wins_over_files(tmp_path: Path) -> None:
    file = saved(tmp_path, 'name = "a"\nkey_file = "k"\nbind = "127.0.0.1:1"')
    assert read(file).values.keys() == {"name", "key_file", "bind"}
    assert read(file, GOSSIP_NAME="b", GOSSIP_KEY="x").values.keys() == {"bind"}


def test_keys_beside_a_keyring_file_only_fill_a_new_one(tmp_path: Path) -> None:
    ring = tmp_path / "keyring.json"
    file = saved(tmp_path, f'keyring_file = "{ring}"\nkey = "{SERF["encrypt_key"]}"')
    other = gossip.encode_key(bytes(32))
    for settings, key in (
        (read(file), SERF["encrypt_key"]),
        (read(file, GOSSIP_KEY=other), other),
        (read(file, GOSSIP_KEY=other, flags={"key": SERF["encrypt_key"]}), SERF["encrypt_key"]),
    ):
        assert (settings.values, settings.initial_keys) == (
            {"keyring_file": str(ring)},
            {"key": key},
        )
        init_keyring_file(ring, settings.initial_keys)
        assert json.loads(ring.read_text()) == [SERF["encrypt_key"]]
    assert ring.stat().st_mode & 0o777 == 0o600
    assert "keyring_file" not in read(file, flags={"plaintext": True}).values


def test_a_key_encrypts_also_where_a_file_says_plaintext(tmp_path: Path) -> None:
    file = saved(tmp_path, "plaintext = true")
    assert read(file).node_config().plaintext
    assert not read(file, GOSSIP_KEY=SERF["encrypt_key"]).node_config().plaintext
    assert read(file, flags={"key": SERF["encrypt_key"]}).node_config().key == SERF["encrypt_key"]


def test_variables_that_tell_commands_which_agent_to_ask_do_not_move_this_one(
    tmp_path: Path,
) -> None:
    asked = {"GOSSIP_RPC_ADDR": "10.0.0.5:7373", "GOSSIP_RPC_AUTH": "secret"}
    settings = read(**asked)
    assert (settings.agent.rpc_addr, settings.agent.rpc_auth) == ("127.0.0.1:7373", None)
    assert (settings.mode, settings.warnings) == (Mode.AUTO, [])
    settings = read(saved(tmp_path, 'rpc_addr = "127.0.0.1"'), **asked)
    assert (settings.agent.rpc_addr, settings.agent.rpc_auth) == ("127.0.0.1", None)


def test_a_key_of_commands_that_is_no_text_is_refused_and_not_shown(tmp_path: Path) -> None:
    with pytest.raises(gossip.ConfigError, match="must be a string") as refused:
        _ = read(saved(tmp_path, "rpc_auth = 48151623")).agent
    assert "48151623" not in str(refused.value)


def test_files_add_up_and_later_ones_win(tmp_path: Path) -> None:
    first = saved(tmp_path, TOML)
    second = saved(tmp_path, 'name = "b"\nseeds = ["10.0.0.7"]\ntags = {zone = "c"}', "b.toml")
    for settings in (read(first, second), load_settings({}, (), [str(tmp_path)], environment={})):
        assert settings.values["name"] == "b"
        assert settings.values["seeds"] == ["10.0.0.5", "10.0.0.6", "10.0.0.7"]
        assert settings.values["tags"] == {"role": "web", "zone": "c"}


def test_the_json_of_a_serf_agent_is_understood(tmp_path: Path) -> None:
    settings = read(saved(tmp_path, json.dumps(SERF), "serf.json"))
    config, own = settings.node_config(), settings.agent
    assert isinstance(config, gossip.NodeConfig)
    assert (config.name, config.tags) == ("web-1", {"role": "web", "zone": "b"})
    assert (config.seeds, config.retry_join) == (("10.0.0.5", "10.0.0.6"), 10.0)
    assert (config.heal_interval, config.delegate_protocol_version) == (90.0, 4)
    assert (config.enable_name_conflict_resolution, config.name_rule) == (False, "serf")
    assert (own.log_level, own.rpc_addr) == ("warning", "127.0.0.1:7373")
    assert (own.leave_on_interrupt, own.event_handlers) == (False, ["user:deploy=deploy.sh"])
    [warning] = settings.warnings
    assert "listens on loopback, so it cannot join" in warning


def test_keys_that_mean_nothing_here_are_a_warning(tmp_path: Path) -> None:
    text = '{\n "bind_addr": "127.0.0.1",\n "statsd_addr": "x",\n "bootstrap": true\n}'
    settings = read(saved(tmp_path, text, "c.json"))
    assert settings.values == {"bind": "127.0.0.1", "raft_preferred": True}  # as it bootstraps
    one, two = settings.warnings
    assert "c.json, line 3: statsd_addr does nothing here: metrics_addr serves Prometheus" in one
    assert "c.json, line 4: bootstrap does nothing here" in two


@pytest.mark.parametrize(("given", "preferred"), [("true", True), ("false", False)])
def test_consuls_server_is_only_a_preference_for_a_vote(tmp_path, given, preferred):
    agent = read(saved(tmp_path, f'{{"server": {given}}}', "c.json")).agent
    assert (agent.raft_voter, agent.raft_preferred) == (True, preferred)


def test_a_log_file_is_a_setting_of_our_files_and_does_nothing_in_those_of_consul(
    tmp_path: Path,
) -> None:
    assert read(saved(tmp_path, 'log_file = "a.log"')).agent.log_file == "a.log"
    settings = read(saved(tmp_path, '{"log_file": "a.log"}', "c.json"))
    assert settings.agent.log_file is None
    assert "log_file does nothing here" in " ".join(settings.warnings)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("consul.json", '{"ports": {"http": -1, "dns": 8600}}'),
        ("consul.hcl", "ports {\n  http = -1\n  dns = 8600\n}\n"),
    ],
)
def test_a_server_that_consul_s_file_turns_off_is_off(tmp_path: Path, name: str, text: str) -> None:
    settings = read(saved(tmp_path, text, name))
    assert (settings.agent.http, settings.agent.dns) == (None, "127.0.0.1:8600")


def test_a_protection_of_consul_s_agents_stops_this_one_only_if_it_is_on(tmp_path: Path) -> None:
    on = {"acl": {"enabled": True}, "tls": {"defaults": {"ca_file": "a.pem"}}, "cert_file": "b.pem"}
    on |= {"key_file": "c.pem", "http_config": {"block_endpoints": ["/v1/kv"]}}
    said = refusal(saved(tmp_path, json.dumps(on), "consul.json"))
    for key in on:
        assert f"consul.json, line 1: {key}: protects Consul's agents and does nothing here" in said
    off = {"acl": {"enabled": False, "default_policy": "deny"}, "verify_incoming": False}
    off |= {"tls": {"defaults": {"verify_outgoing": False}}, "auto_encrypt": {"tls": False}}
    assert read(saved(tmp_path, json.dumps(off), "consul.json")).values == {}


@pytest.mark.parametrize(
    ("given", "advice"),
    [
        (
            {"encrypt": "A" * 43 + "=", "verify_outgoing": True},
            "TLS between agents, so this line can go$",
        ),
        ({"verify_outgoing": True}, "this line can go if the agent has a key$"),
        ({"tls": {"https": {"cert_file": "a.pem"}}}, "for HTTPS, set 'http_cert_file'"),
        ({"verify_incoming_https": True}, "for HTTPS, set 'http_cert_file'"),
        ({"verify_incoming": True}, "line can go .* for its clients 'http_token_file'$"),
        ({"acl": {"enabled": True}}, "remove it, and set 'http_token_file'"),
    ],
)
def test_a_refused_protection_names_what_replaces_it(tmp_path, given, advice) -> None:
    assert re.search(advice, refusal(saved(tmp_path, json.dumps(given), "consul.json")))


def test_consul_s_watches_point_to_the_command_that_replaces_them(tmp_path) -> None:
    watches = '{"watches": [{"type": "key", "key": "app/color", "args": ["true"]}]}'
    with pytest.raises(gossip.ConfigError, match=r"never run here.*run `gossip watch`"):
        read(saved(tmp_path, watches, "consul.json"))
    read(saved(tmp_path, '{"watches": []}', "consul.json"))


def test_consul_s_protocol_is_not_serf_s(tmp_path: Path) -> None:
    serf = read(saved(tmp_path, '{"protocol": 4, "role": "web"}', "a.json"))
    assert serf.values["delegate_protocol_version"] == 4
    consul = read(saved(tmp_path, '{"protocol": 3, "server": true}', "b.json"))
    assert "delegate_protocol_version" not in consul.values
    assert "protocol does nothing here" in " ".join(consul.warnings)


def test_an_agent_is_where_seeds_look_for_those_of_consul(tmp_path: Path) -> None:
    def bind(**more: object) -> str:
        given = {"bind_addr": "127.0.0.1", "server": True, **more}
        return str(read(saved(tmp_path, json.dumps(given), "c.json")).values["bind"])

    assert bind(retry_join=["10.0.0.5:8301"]) == "127.0.0.1:8301 or free"
    assert bind(retry_join=["10.0.0.5:9301"], ports={"serf_lan": 9301}) == "127.0.0.1:9301 or free"
    assert bind(retry_join=["10.0.0.5"], ports={"serf_lan": 9301}) == "127.0.0.1"
    assert bind(retry_join=["10.0.0.5:8301"], bind_addr="127.0.0.1:7946") == "127.0.0.1:7946"


def test_seeds_that_a_cloud_would_name_are_left_out(tmp_path: Path) -> None:
    seeds = ["provider=aws tag_key=a", "10.0.0.5"]
    settings = read(saved(tmp_path, json.dumps({"retry_join": seeds}), "c.json"))
    assert settings.values["seeds"] == ["10.0.0.5"]
    assert "provider=aws" in settings.warnings[0]


def test_an_agent_whose_only_seed_is_a_cloud_is_refused(tmp_path: Path) -> None:
    file = saved(tmp_path, '{"retry_join": ["provider=aws tag_key=a"]}', "c.json")
    with pytest.raises(gossip.ConfigError, match=r"retry_join: .*provider=aws"):
        read(file)
    load_settings({"seeds": ["127.0.0.2"]}, [str(file)], environment={})
    load_settings({}, [str(file)], environment={"GOSSIP_SEEDS": "127.0.0.2"})


def test_a_file_is_read_by_what_it_holds(tmp_path: Path) -> None:
    (tmp_path / ".hidden").write_text("x")
    json_text, toml_text, hcl_text = (
        '{"role": "web"}',
        'tags = {role = "web"}',
        'tags { role = "web" }',
    )
    for name, text in ("serf.conf", json_text), ("a.JSON", json_text), ("b.json", toml_text):
        assert read(saved(tmp_path, text, name)).values == {"tags": {"role": "web"}}
    assert read(saved(tmp_path, hcl_text, "consul.conf")).values == {"tags": {"role": "web"}}
    (one, two) = load_settings({}, (), [str(tmp_path)], environment={}).warnings
    assert "consul.conf is not read" in one
    assert "serf.conf is not read" in two


@pytest.mark.parametrize(
    ("flags", "environment", "warns"),
    [
        ({"key_file": "/run/credentials/secret"}, {}, False),
        ({"key_file": "secret", "keyring_file": "keyring"}, {}, False),
        ({"http_service_token_file": ["web=secret"], "http_token_file": "all"}, {}, False),
        ({"snapshot_path": "secret"}, {}, False),
        ({}, {"GOSSIP_KEY_FILE": "secret"}, False),
        ({}, {}, True),
        ({"key_file": "secret/other"}, {"GOSSIP_KEY_FILE": "secret"}, True),
        ({"name": "secret", "data_dir": "secret"}, {}, True),
    ],
)
def test_an_unread_file_gets_a_warning_unless_a_setting_uses_its_name(
    tmp_path, flags, environment, warns
):
    (tmp_path / "secret").write_text("x")
    warnings = load_settings(flags, (), [str(tmp_path)], environment).warnings
    assert any("secret is not read" in text for text in warnings) is warns


@pytest.mark.parametrize("name", ["key_file", "service_cert_file"])
def test_a_number_in_place_of_a_file_is_reported_with_its_line(tmp_path, name):
    with pytest.raises(gossip.ConfigError, match="line 1"):
        read(saved(tmp_path, f"{name} = 5", "agent.toml"))


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("\nprobe_intervl = 3", "line 2: probe_intervl: there is no such setting; did you mean p"),
        ('node_name = "a"', "line 1: node_name: there is no such setting in TOML files; it is cal"),
        ('name = "a"\nprobe_interval = "soon"', "line 2: probe_interval: must be a number of sec"),
        ("probe_interval = 0", "line 1: probe_interval: must be 0.001 to 3600 seconds, not 0"),
        ("log_level = 'loud'", "line 1: log_level: must be 'debug', 'info', 'warning' or 'error'"),
        ("event_handlers = ['member-jon=x']", "there is no event 'member-jon'"),
        ("metrics_addr = 'here'", "line 1: metrics_addr: 'here' is not an IP address"),
        ("tags = 'role'", "line 1: tags: 'role' is not of the form NAME=TEXT"),
        ("name = \u201ca\u201d", r"line 1: has typographic quotes ('\u201c'); write plain ones"),
        ("serf =\u00a0true", r"line 1: has typographic blanks ('\xa0'); write plain ones"),
        ("name = a", "line 1: invalid value"),
        ("```toml\nserf = true\n```", "line 1: is a line of Markdown; remove it"),
    ],
)
def test_a_wrong_line_is_named_with_its_cause(tmp_path: Path, text: str, said: str) -> None:
    found = refusal(saved(tmp_path, text))
    assert found.startswith(str(tmp_path))
    assert said in found
    assert "\n" not in found


@pytest.mark.parametrize("name", ["agent.toml", "agent.json"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_files_work_as_editors_save_them(
    tmp_path: Path, name: str, encoding: str, ending: str
) -> None:
    text = 'name = "z-1"\nserf = true\ntags = {role = "größe"}\n'
    if name.endswith("json"):
        text = '{\n"name": "z-1",\n"serf": true,\n"tags": {"role": "größe"}\n}\n'
    file = saved(tmp_path, text.replace("\n", ending), name, encoding)
    assert read(file).values == {"name": "z-1", "serf": True, "tags": {"role": "größe"}}


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('{\n"serf": true,\n}', "comma before"),  # CPython 3.13 has words of its own
        ('{"tags": {"role": "web",}}', "comma before"),
        ('// ours\n{"serf": true}', "line 1: JSON has no comments"),
        ("[1, 2]", "must hold an object"),
    ],
)
def test_a_fault_of_a_json_file_is_named(tmp_path: Path, text: str, said: str) -> None:
    assert said in refusal(saved(tmp_path, text, "agent.json"))


def test_files_that_are_none_are_told_by_name_and_cause(tmp_path: Path) -> None:
    assert "line 2: is not UTF-8" in refusal(saved(tmp_path, "\n'é'", encoding="latin-1"))
    assert "No such file" in refusal(str(tmp_path / "none.toml"))
    assert "Is a directory" in refusal(str(tmp_path))
    assert "longer than 1 MiB" in refusal(saved(tmp_path, "#" * (1 << 20) + "\n"))
    assert "nested too deeply" in refusal(saved(tmp_path, "{" + '"a":{' * 100_000, "x.json"))


def test_a_broken_variable_is_named_and_a_misspelt_one_warned_of() -> None:
    assert refusal(GOSSIP_PROBE_INTERVAL="x").startswith(
        "the environment variable GOSSIP_PROBE_INTERVAL: must be a number of seconds"
    )
    kubernetes = {"GOSSIP_PORT": "tcp://10.0.0.1:7946", "GOSSIP_SERVICE_HOST": "10.0.0.1"}
    assert read(**kubernetes).warnings == []
    (warning,) = read(GOSSIP_SEED="10.0.0.5").warnings
    assert warning.endswith("GOSSIP_SEED does nothing; did you mean GOSSIP_SEEDS?")


def test_an_agent_is_a_node_unless_its_settings_or_its_pool_say_otherwise(tmp_path: Path) -> None:
    """A setting that says nothing decides nothing, as `--snapshot "$SNAPSHOT"` does where the
    variable is empty."""
    nothing = {"snapshot_path": "", "keyring_file": "", "coalesce_period": "0", "state": "false"}
    for free in ({}, {"name": "a"}, nothing, {"meta": ""}, {"delegate_protocol_version": "4"}):
        settings = read(flags=free)
        assert (settings.mode, type(settings.node_config())) == (Mode.AUTO, gossip.NodeConfig)
        assert type(read().node_config(bare=True)) is gossip.Config
    for node in (
        *({"http": "127.0.0.1:0"}, {"event_handlers": ["x"]}, {"serf": "true"}),
        {"snapshot_path": str(tmp_path / "later" / "x")},  # the folder may come later
    ):
        settings = read(flags=node)
        assert (settings.mode, type(settings.node_config())) == (Mode.NODE, gossip.NodeConfig)
    for bare in ({"meta": "x"}, {"serf": "false"}, {"delegate_protocol_version": "0"}):
        settings = read(flags=bare)
        assert (settings.mode, type(settings.node_config())) == (Mode.BARE, gossip.Config)


def test_the_zone_of_a_machine_does_not_keep_an_agent_from_a_bare_pool() -> None:
    settings = read(GOSSIP_ZONE="a")
    assert (settings.mode, settings.node_config().zone) == (Mode.AUTO, "a")
    for bare in ({"meta": "x"}, {"serf": "false"}):
        settings = read(flags=bare, GOSSIP_ZONE="a")
        assert (settings.mode, type(settings.node_config())) == (Mode.BARE, gossip.Config)


def test_errors_name_options_but_leave_files_as_they_are(tmp_path: Path) -> None:
    file = saved(tmp_path, "key_file = 3")
    assert refusal(file).startswith(f"{file}, line 1: key_file: must be a path")
    file = saved(tmp_path, "data_dir = 3")
    assert refusal(file).startswith(f"{file}, line 1: data_dir: must be a path")
    said = "give wan_key_file, or key_file: no gossip.NodeConfig is at /etc/key_file or key_file.d"
    assert in_options(said) == (
        "give --wan-key-file, or --key-file: no gossip.NodeConfig is at /etc/key_file or key_file.d"
    )


def test_errors_leave_quoted_values_as_they_are() -> None:
    assert in_options("'key_file' is not a service") == "'key_file' is not a service"


def test_the_log_does_not_rewrite_a_name_that_is_also_a_setting() -> None:
    record = logging.makeLogRecord({"msg": "the service %s is critical", "args": ("key_file",)})
    assert OneLineFormatter().format(record) == "the service key_file is critical"
    assert (
        json.loads(JsonFormatter().format(record))["message"] == "the service key_file is critical"
    )


def test_warnings_about_settings_name_their_flags() -> None:
    [commands] = load_settings({"key_file": "gossip.key"}, environment={}).warnings
    assert commands.endswith("give --rpc-auth-file")


def test_every_setting_has_one_option_and_one_variable() -> None:
    options = [name for each in command.params for name in each.opts]
    assert len(options) == len(set(options))
    for name in ALL:
        assert flag_for(name) in options
        assert re.fullmatch("GOSSIP_[A-Z_]+", variable_name(name))


@pytest.mark.parametrize(
    ("text", "seconds"), [("2", 2.0), ("0.5", 0.5), ("1m30s", 90.0), ("250ms", 0.25), ("1h", 3600)]
)
def test_durations_are_seconds_or_as_go_writes_them(text: str, seconds: float) -> None:
    assert Seconds(0, 1e9).parse(text) == pytest.approx(seconds)


def test_a_duration_is_read_as_go_does() -> None:
    read = {
        "0": 0,
        "-0": 0,
        "+5s": 5,
        "-1m30s5ms": -90.005,
        ".5h": 1800,
        "1.m": 60,
        "3\u00b5s2\u03bcs": 5e-6,
    }
    assert {text: duration(text) for text in read} == pytest.approx(read)
    for text in (
        "",
        "-",
        "5",
        ".s",
        "1..5s",
        "1.2.3s",
        "s",
        "5 s",
        "1s0",
        "--1s",
        "1S",
        "\u0661s",
        "5s\n",
    ):
        with pytest.raises(ValueError, match="not a duration"):
            duration(text)


async def test_a_reload_changes_the_settings_that_are_declared_so() -> None:
    given: dict[str, object] = {"name": "a", "bind": "127.0.0.1:0", "serve": False}
    agent = Agent(lambda: load_settings(given, environment={}), reloads=True)
    given |= {"handler_timeout": 5.0, "leave_on_terminate": False, "datacenter": "dc2"}
    await agent.reload()
    own = agent.context.config
    assert (own.handler_timeout, own.leave_on_terminate, own.datacenter) == (5.0, False, "dc1")
    assert not agent.context.reloaded  # the datacenter needs a restart


def parsed(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> Settings:
    """The settings of an agent with these arguments, which does not run."""
    found: list[Settings] = []

    class Reader:
        def __init__(self, read: Any, *, reloads: bool) -> None:
            found.append(read())

    async def run(*_: Any, **__: Any) -> None: ...

    monkeypatch.setattr("gossip.cli.agent.Agent", Reader)
    monkeypatch.setattr("gossip.cli.agent.run", run)
    monkeypatch.setattr("gossip.cli.agent.gc", Mock())
    command.main([*arguments], standalone_mode=False)
    return found[0]


def test_serf_s_options_work(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    key = "AAECAwQFBgcICQoLDA0ODw=="
    given = parsed(
        monkeypatch,
        *("-node=web-1", "-bind", "127.0.0.1:1", f"-encrypt={key}", "-retry-join=10.0.0.5"),
        *("-join", "10.0.0.6", "-replay=true", "-rejoin=false", "-log-level=ERR", "-tag", "a=b=c"),
        *("-retry-interval=10s", "-discover=x", "-syslog", "-protocol=4", "--event-handler=user=b"),
        *("-role=web", "-disable-compression"),
    ).values
    assert given == {
        "name": "web-1",
        "bind": "127.0.0.1:1",
        "key": key,
        "seeds": ["10.0.0.5", "10.0.0.6"],
        "replay_on_join": True,
        "rejoin_after_leave": False,
        "log_level": "error",
        "tags": {"a": "b=c", "role": "web"},
        "retry_join": 10.0,
        "delegate_protocol_version": 4,
        "event_handlers": ["user=b"],
        "enable_compression": False,
    }
    assert parsed(monkeypatch, "--meta", "-node").values == {"meta": b"-node"}
    warnings = capsys.readouterr().err
    assert "--discover does nothing here: give seeds with --join" in warnings
    assert "--syslog does nothing here" in warnings


@pytest.mark.parametrize(
    ("option", "variable", "is_encrypted"),
    [
        *((f"--plaintext={no}", "", True) for no in ("off", "No", "n", "false", "0", "", " ")),
        *((f"--plaintext={no}", "true", True) for no in ("false", "")),
        *(("--json", no, True) for no in ("false", "OFF", "no", "0")),
        *((f"--plaintext{yes}", "false", False) for yes in ("", "=yes", "=T")),
        ("--json", "true", False),
    ],
)
def test_only_a_yes_to_plaintext_drops_the_key_of_a_file(
    monkeypatch, tmp_path, option, variable, is_encrypted
):
    (file := tmp_path / "a.json").write_text('{"encrypt": "AAECAwQFBgcICQoLDA0ODw=="}')
    monkeypatch.setenv("GOSSIP_PLAINTEXT", variable)
    config = parsed(monkeypatch, option, f"--config-file={file}").node_config()
    assert (config.key is not None, config.plaintext) == (is_encrypted, not is_encrypted)


@pytest.mark.parametrize(("word", "is_on"), [("off", False), ("ON", True), ("", False)])
def test_serf_s_negated_flag_takes_a_word_for_yes_or_no(monkeypatch, word, is_on):
    assert bool(parsed(monkeypatch, f"-disable-compression={word}").values) == is_on


@pytest.mark.parametrize("name", [name for name in ALL if isinstance(ALL[name].kind, Switch)])
def test_each_switch_takes_the_same_words_and_the_last_option_wins(monkeypatch, name):
    flag, given = flag_for(name), []
    monkeypatch.setattr("gossip.cli.agent.load_settings", lambda flags, *_: given.append(flags))
    for words, meant in [
        (("1", "True", "t", "YES", "y", " on"), True),
        (("0", "f", "No", "n", "off", ""), False),
    ]:
        for word in words:
            parsed(monkeypatch, f"{flag}={not meant}", f"{flag}={word}")
            assert from_text(name, given.pop()[name]) is meant
            assert not word or from_text(name, word) is meant  # as in a variable or a file
    with pytest.raises(click.UsageError, match=f"{flag} must be true or false"):
        parsed(monkeypatch, f"{flag}=disabled")
    assert ALL[name].kind.problem(from_text(name, "disabled"))


def test_an_unknown_word_in_a_variable_is_refused():
    with pytest.raises(gossip.ConfigError, match="must be True or False"):
        load_settings({}, environment={"GOSSIP_PLAINTEXT": "disabled"}).node_config()


def test_the_command_makes_collections_rarer_and_shorter(monkeypatch: pytest.MonkeyPatch) -> None:
    parsed(monkeypatch)
    assert agent_command.gc.mock_calls == [call.set_threshold(10_000), call.freeze()]
