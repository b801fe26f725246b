"""Beyond loopback, an agent stores nothing unless it has `data_dir`, or was told to do without."""

import json

import pytest
from click.testing import CliRunner

import gossip
from gossip._admin import context, doctor
from gossip._admin.connectivity import examine
from gossip.agent.config.merge_sources import load_settings
from gossip.agent.lifecycle import Agent
from gossip.cli.main import main
from tests.agent.restartable_agent import RestartableAgent

SERVER = {"bind": "0.0.0.0", "plaintext": True}
ASKING = [
    {"http": "127.0.0.1:8500"},
    {"dns": "127.0.0.1:8600"},
    {"raft": "raft"},
    {"wan": "127.0.0.1:8302"},
    {"kubernetes_cluster": "east"},
    {"state": True},
    {"state_path": "shared.db"},
    {"http_token_file": "token"},
    {"identity": ["none"]},
    {"service": {"name": "web"}},
]


@pytest.fixture
def load(tmp_path):
    def load(given, **environment):
        (tmp_path / "a.json").write_text(json.dumps(given))
        return load_settings({}, folders=[str(tmp_path)], environment=environment)

    return load


@pytest.mark.parametrize("asking", ASKING, ids=lambda each: next(iter(each)))
def test_an_agent_that_is_asked_for_state_needs_it(load, asking):
    with pytest.raises(gossip.ConfigError, match="--data-dir FOLDER, or --data-dir off"):
        load(SERVER | asking)
    for choice in {"data_dir": "data"}, {"data_dir": "off"}, {"bind": "127.0.0.1"}:
        assert not load(SERVER | asking | choice).lacks_data_dir


@pytest.mark.parametrize("server", ["http", "wan"])
def test_a_server_beyond_loopback_needs_it_although_the_gossip_is_on_loopback(load, server):
    with pytest.raises(gossip.ConfigError, match="--data-dir FOLDER, or --data-dir off"):
        load({server: "0.0.0.0:8500"})
    with pytest.raises(gossip.ConfigError, match="--data-dir"):
        load({}, **{f"GOSSIP_{server.upper()}": "192.0.2.1"})
    for address in "127.0.0.2:8500", "[::1]:8500", "127.0.0.1":
        assert not load({server: address}).lacks_data_dir


def test_serfs_rpc_beyond_loopback_starts_without_it_and_stores_nothing(load):
    assert load({"rpc_addr": "0.0.0.0:7373", "rpc_auth": "x" * 16}).lacks_data_dir


def test_off_names_no_folder(load):
    settings = load(SERVER | ASKING[0], GOSSIP_DATA_DIR="off")
    assert (settings.agent.data_dir, settings.node_config().state_path) == (None, None)


def test_off_does_not_hide_the_data_in_a_folder_of_that_name(load, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "off").mkdir()
    (tmp_path / "off/shared.db").touch()
    with pytest.raises(gossip.ConfigError, match=r"write \./off"):
        load({"data_dir": "off"})
    assert load({"data_dir": "./off"}).node_config().state_path == "off/shared.db"


def test_an_address_in_a_variable_counts(load):
    with pytest.raises(gossip.ConfigError, match="--data-dir"):
        load({"plaintext": True, **ASKING[0]}, GOSSIP_BIND="0.0.0.0")


def test_a_file_of_serf_needs_none(load):
    serf = {"bind": "0.0.0.0", "encrypt_key": "AAECAwQFBgcICQoLDA0ODw==", "snapshot_path": "s"}
    settings = load(serf | {"event_handlers": ["a.sh"], "rpc_auth": "secret"})
    # `test_write_tables.py` shows what such an agent refuses.
    assert Agent(settings.for_dry_run, reloads=True).context.lacks_data_dir


def test_validate_takes_the_option(tmp_path):
    (tmp_path / "a.json").write_text(json.dumps(SERVER | ASKING[-1]))
    for options, code in ([], 2), (["--data-dir", str(tmp_path / "data")], 0):
        assert CliRunner().invoke(main, ["validate", *options, str(tmp_path)]).exit_code == code
    assert not (tmp_path / "data").exists()


def test_validate_says_that_an_agent_would_start_and_refuse_writes(tmp_path):
    (tmp_path / "a.json").write_text(json.dumps(SERVER))
    for options in [], ["--data-dir", "off"]:
        result = CliRunner().invoke(main, ["validate", *options, str(tmp_path)])
        assert (result.exit_code, "refuses to store" in result.output) == (0, not options)


@pytest.mark.sockets(runs=1)
async def test_the_log_and_doctor_report_refused_writes(tmp_path, caplog, monkeypatch):
    async def findings():
        found = doctor.problem_findings(await examine(agent.context, ()))
        return [(it.code, it.level) for it in found if "--data-dir" in it.text]

    async with RestartableAgent(tmp_path) as agent:
        agent.context.lacks_data_dir = True
        assert await findings() == []
        for path, body in ("kv/color", b"blue"), ("agent/service/register", {"Name": "web"}):
            assert (await agent.ask(path, body)).status == 500
        assert caplog.text.count("has refused a write") == 1
        assert await findings() == [("disk", "WARN")]
        monkeypatch.setattr(context, "PROBLEM_SECONDS", -1)
        assert await findings() == []
