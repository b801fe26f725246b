"""Services and checks in the files of an agent."""

from __future__ import annotations

import json
import random
from contextlib import suppress
from pathlib import Path

import pytest
from click.testing import CliRunner

import gossip
from gossip.agent.config.merge_sources import load_settings
from gossip.agent.config.service_definitions import RECORDS_MAX, Definitions
from gossip.agent.config.validate import Settings
from gossip.catalog import HTTP, TCP, TTL, Script
from gossip.cli.main import main

HCL = """\
# as Consul's users have them
service { name = "db" port = 5432 }
service {
  name = "web"
  id   = "web-1"
  tags = ["v1", "v2",]
  meta = { zone = "a" }
  check {
    http     = "http://127.0.0.1/health"
    interval = "5s"
  }
}
check = { id = "disk", ttl = "1m" }
node_name = "web-1"
"""

JSON = """\
{
  "services": [
    {"Name": "db", "Port": 5432},
    {"name": "web", "id": "web-1", "tags": ["v1", "v2"], "meta": {"zone": "a"},
     "checks": [{"http": "http://127.0.0.1/health", "interval": "5s"}]}
  ],
  "checks": [{"id": "disk", "ttl": "1m"}],
  "node_name": "web-1"
}
"""

TOML = """\
name = "web-1"
[[services]]
name = "db"
port = 5432
[[services]]
name = "web"
id = "web-1"
tags = ["v1", "v2"]
meta = { zone = "a" }
check = { http = "http://127.0.0.1/health", interval = "5s" }
[check]
id = "disk"
ttl = "1m"
"""


TWICE = '{"id": "c", "ttl": "9s"}'


def settings(folder: Path, **texts: str) -> Settings:
    for name, text in texts.items():
        (folder / name.replace("_", ".")).write_text(text)
    return load_settings({}, folders=[str(folder)], environment={})


def read(folder: Path, **texts: str) -> Definitions:
    return settings(folder, **texts).definitions


@pytest.mark.parametrize(("name", "text"), [("a_hcl", HCL), ("a_json", JSON), ("a_toml", TOML)])
def test_all_kinds_of_files_define_the_same(tmp_path: Path, name: str, text: str) -> None:
    found = read(tmp_path, **{name: text})
    assert list(found.services) == ["db", "web-1"]
    web = found.services["web-1"]
    assert (web["name"], web["tags"], web["meta"]) == ("web", ["v1", "v2"], {"zone": "a"})
    assert web["check"] == [HTTP("http://127.0.0.1/health", interval=5.0)]
    assert found.checks == {"disk": {"check": TTL(60.0, id="disk"), "service_id": ""}}
    config = settings(tmp_path).node_config()
    assert isinstance(config, gossip.NodeConfig)
    assert (config.name, config.state) == ("web-1", True)


def test_those_of_several_files_add_up_and_scripts_must_be_allowed(tmp_path: Path) -> None:
    script = 'service { name = "b" check { args = ["/bin/true"] interval = "5s" } }'
    with pytest.raises(gossip.ConfigError, match="enable_local_script_checks"):
        settings(tmp_path, a_hcl='service { name = "a" }', b_hcl=script)
    defined = read(tmp_path, c_toml="enable_local_script_checks = true")
    assert defined.services["b"]["check"] == [Script(["/bin/true"], interval=5.0)]
    assert list(defined.services) == ["a", "b"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("a.hcl", 'service {\n name = "a"\n port = }', "a.hcl, line 3: unexpected '}'"),
        ("a.hcl", "service { name = 'a' }", "a.hcl, line 1: "),
        ("a.hcl", 'service {\n name = "a"\n', "a.hcl, line 3: the file ends too early"),
        ("a.json", "[]", "a.json, line 1: must hold an object"),
    ],
)
def test_a_file_that_cannot_be_read_is_named_with_the_line(
    tmp_path: Path, name: str, text: str, said: str
) -> None:
    with pytest.raises(gossip.ConfigError, match="a\\.") as refused:
        read(tmp_path, **{name.replace(".", "_"): text})
    assert said in str(refused.value)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('{"name": "a", "port": "80"}', "line 2: service a: service.port must be"),
        ("{}", "line 1: service: "),
        ("5", "service must be an object"),
        ('{"name": "ok"}', "two with the id 'ok'"),
        ('{"name": "a", "check": {"tcp": "x", "interval": "1s"}}', "host:p"),
        (f'{{"name": "a", "checks": [{TWICE}, {TWICE}]}}', "two with the id 'c'"),
        ('{"name": "a", "check": {"script": "x", "interval": "1s"}}', "script is not supported"),
        ('{"name": "a", "chek": {"ttl": "9s"}}', "line 2: service a: service.chek is unknown"),
        ('{"name": "a", "kind": "ingress-gateway"}', "Kind is connect-proxy or mesh"),
        ('{"name": "a", "check": {"ttl": "9s", "tcp_use_tls": true}}', "only connects"),
    ],
)
def test_any_fault_in_a_definition_is_refused(tmp_path: Path, text: str, said: str) -> None:
    with pytest.raises(gossip.ConfigError) as refused:
        settings(tmp_path, a_json=f'{{"services": [{{"name": "ok"}},\n{text}]}}')
    assert said in str(refused.value)


def test_what_consul_accepts_in_a_definition_works(tmp_path: Path) -> None:
    check = {"tcp": ":81", "interval": "1s"}
    given = {"name": "a", "address": "0.0.0.0", "meta": [{"a": "1"}, {"b": "2"}], "check": check}
    found = read(tmp_path, a_json=json.dumps({"service": given})).services["a"]
    assert (found["address"], found["meta"]) == ("", {"a": "1", "b": "2"})
    assert found["check"] == [TCP("localhost:81", interval=1.0)]


def test_a_separate_check_needs_a_service_of_the_files(tmp_path: Path) -> None:
    check = 'check {{ id = "c" ttl = "9s" service_id = "{}" }}'.format
    service = 'service { name = "web" id = "web-1" connect { sidecar_service {} } }'
    for owner in "", "web-1", "web-1-sidecar-proxy":  # the check's file is read first
        assert read(tmp_path, a_hcl=check(owner), b_hcl=service).checks["c"]["service_id"] == owner
    with pytest.raises(gossip.ConfigError, match=r"a.hcl, line 1: .* service with the id 'web'"):
        read(tmp_path, a_hcl=check("web"))
    with pytest.raises(gossip.ConfigError) as refused:
        read(tmp_path, b_hcl='service { name = "web" prot = 80 }')
    assert "a.hcl" not in str(refused.value)


def test_all_faults_are_told_at_once(tmp_path: Path) -> None:
    files = {
        "a_json": '{"acl": {"enabled": true},\n"nodename": "a", "log_level": "loud"}',
        "b_json": '{"acl": {"enabled": true}, "probe_interval": "soon"}',
        "c_json": "{",
        "d_toml": "max_members = 0",
    }
    with pytest.raises(gossip.ConfigError) as refused:
        settings(tmp_path, **files)
    told = str(refused.value)
    places = ("a.json, line 1: acl", "a.json, line 2: nodename", "log_level", "b.json, line 1: acl")
    for place in (*places, "probe_interval", "c.json, line 1", "d.toml, line 1: max_members"):
        assert place in told


def test_a_port_may_be_written_with_a_point(tmp_path: Path) -> None:
    texts = {
        "a_json": '{"service": {"name": "a", "port": 80.0}}',
        "b_toml": "[service]\nname = 'b'\nport = 8e3",
    }
    defined = read(tmp_path, **texts, c_hcl='service { name = "c" port = 80.0 }')
    assert [each["port"] for each in defined.services.values()] == [80, 8000, 80]


@pytest.mark.slow
def test_a_node_has_room_for_so_many(tmp_path: Path) -> None:
    names = [f"s{number}" for number in range(RECORDS_MAX // 2)]
    services = [{"name": name, "check": {"ttl": "10s"}} for name in names]
    assert list(read(tmp_path, a_json=json.dumps({"services": services})).services) == names
    with pytest.raises(gossip.ConfigError, match=f"db: a node has at most {RECORDS_MAX}"):
        read(tmp_path, b_hcl='service { name = "db" }')


@pytest.mark.slow
def test_a_node_has_room_for_so_many_bytes(tmp_path: Path) -> None:
    def file(name: str) -> str:
        services = [{"name": f"{name}{at}", "tags": ["x" * 200] * 20} for at in range(220)]
        return json.dumps({"services": services})

    assert len(read(tmp_path, **{f"{name}_json": file(name) for name in "abcd"}).services) == 880
    with pytest.raises(gossip.ConfigError, match="have at most 4194304 bytes together"):
        read(tmp_path, e_json=file("e"))


@pytest.mark.slow
def test_whatever_a_file_holds_it_is_read_or_refused(tmp_path: Path) -> None:
    drawn = random.Random(5)
    path = tmp_path / "a.hcl"
    for _ in range(300):
        text = list(HCL)
        for _ in range(drawn.randrange(1, 6)):
            text[drawn.randrange(len(text))] = drawn.choice('{}[]"=,#\n$<\\\0é1 ')
        path.write_text("".join(text))
        with suppress(gossip.ConfigError):
            settings(tmp_path)


def test_files_can_be_checked_without_an_agent(tmp_path: Path) -> None:
    def validate(*flags: str) -> tuple[int, str]:
        found = CliRunner().invoke(main, ["validate", *flags, str(tmp_path)])
        return found.exit_code, found.output

    (tmp_path / "a.json").write_text('{"service": {"name": "db"}, "ui": true}')
    code, output = validate()
    assert (code, output.splitlines()[1:]) == (0, ["service db", "The files have no fault."])
    assert "ui does nothing here" in output
    (tmp_path / "b.json").write_text('{"service":\n{}}')
    code, output = validate()
    assert (code, "b.json, line 1: service: " in output) == (2, True)
    (tmp_path / "c.json").write_text("{")
    code, output = validate()
    assert (code, "b.json, line 1" in output, "c.json, line 1" in output) == (2, True, True)
    (tmp_path / "c.json").unlink()
    check = '{"args": ["/bin/true"], "interval": "1s"}'
    (tmp_path / "b.json").write_text(f'{{"service": {{"name": "web", "check": {check}}}}}')
    assert [validate()[0], validate("--enable-local-script-checks")[0]] == [2, 0]


def test_what_stops_the_agent_is_a_fault_also_without_it(tmp_path: Path) -> None:
    """And nothing is written."""
    given = {"data_dir": str(tmp_path / "data"), "enable_script_checks": True}
    (tmp_path / "a.json").write_text(json.dumps({**given, "http": "127.0.0.1:8500"}))
    found = CliRunner().invoke(main, ["validate", str(tmp_path)])
    assert (found.exit_code, "give --http-token-file" in found.output) == (2, True)
    assert [path.name for path in tmp_path.iterdir()] == ["a.json"]


def test_a_tcp_check_beside_its_service(tmp_path: Path) -> None:
    text = '{"service": {"name": "db"}, "check": {"name": "up", "service_id": "db", "tcp": "a:1",'
    found = read(tmp_path, a_json=text + ' "interval": "2s"}}')
    check = TCP("a:1", id="up", name="up", interval=2.0)
    assert found.checks == {"up": {"check": check, "service_id": "db"}}
