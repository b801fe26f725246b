"""The commands that use HTTP take the same options, and say if they may use the wrong agent."""

import asyncio

import pytest
from click.testing import CliRunner

from gossip.cli import _rpc_client, intention, snapshot, watch
from gossip.cli.main import main
from tests.support.http_client import server

pytestmark = pytest.mark.sockets

COMMANDS = ["intention list", "watch services", "snapshot save FILE"]
NO_VARIABLES = {"GOSSIP_HTTP_ADDR": None, "CONSUL_HTTP_ADDR": None}


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setattr(watch, "log_to_stderr", lambda: None)

    def invoke(words, **variables):
        words = words.replace("FILE", str(tmp_path / "file")).split()
        return CliRunner().invoke(main, words, env=NO_VARIABLES | variables)

    return invoke


@pytest.fixture
def targets(monkeypatch):
    """Records where a command would connect to, and ends it there."""
    found = []

    def stop(address, *_, **__):
        found.append(getattr(address, "http_addr", address).removeprefix("http://"))
        raise SystemExit

    monkeypatch.setattr(intention, "AgentClient", stop)
    monkeypatch.setattr(watch, "AgentClient", stop)
    monkeypatch.setattr(_rpc_client, "Client", stop)
    monkeypatch.setattr(snapshot.Endpoint, "request", stop)
    return found


@pytest.mark.parametrize("command", COMMANDS)
async def test_both_options_choose_the_agent_without_a_warning(run, command):
    async with server("a") as a:
        for option in "--http", "--http-addr":
            words = f"{command} {option} {a.address}"
            done = await asyncio.to_thread(run, words, CONSUL_HTTP_ADDR="127.0.0.9:1")
            assert (done.exit_code, "CONSUL_HTTP_ADDR" in done.stderr) == (0, False)


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("variable", NO_VARIABLES)
def test_a_variable_that_names_another_agent_is_followed_or_warned_of(
    run, targets, command, variable
):
    said = run(command, **{variable: "127.0.0.9:8501"}).stderr
    if variable == "GOSSIP_HTTP_ADDR":
        assert (targets, said) == (["127.0.0.9:8501"], "")
    else:
        assert targets == ["127.0.0.1:8500"]
        assert said.count(f"WARNING: {variable} names 127.0.0.9:8501, but this command uses") == 1


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("address", ["", "localhost:8500", "http://127.0.0.1:8500/", "127.0.0.1"])
def test_another_spelling_of_the_same_agent_gets_no_warning(run, targets, command, address):
    assert run(command, CONSUL_HTTP_ADDR=address).stderr == ""


def test_an_option_before_the_subcommand_of_snapshot_counts_too(run, targets):
    said = run("snapshot --http 127.0.0.8:1 save FILE", CONSUL_HTTP_ADDR="[").stderr
    assert (targets, said) == (["127.0.0.8:1"], "")


@pytest.mark.parametrize("command", COMMANDS)
@pytest.mark.parametrize("variable", ["GOSSIP_RPC_ADDR", "SERF_RPC_ADDR"])
def test_an_http_command_warns_if_an_rpc_variable_names_another_host(
    run, targets, command, variable
):
    assert f"{variable} names 127.0.0.9:7373" in run(command, **{variable: "127.0.0.9:7373"}).stderr
    for address in "localhost:7374", "0.0.0.0:7373", "[::1]:7373":
        assert run(command, **{variable: address}).stderr == ""


@pytest.mark.parametrize(
    "command", ["kv put a 1", "kv delete a", "kv import []", "maint on", "leave"]
)
@pytest.mark.parametrize("variable", NO_VARIABLES)
def test_a_change_by_rpc_warns_if_an_http_variable_names_another_host(
    run, targets, command, variable
):
    other = {variable: "127.0.0.9:8500"}
    assert f"{variable} names 127.0.0.9:8500" in run(command, **other).stderr
    assert targets == ["127.0.0.1:7373"]
    assert run(f"{command} --rpc-addr 127.0.0.1", **other).stderr == ""
    assert run(command, GOSSIP_RPC_ADDR="127.0.0.1", **other).stderr == ""
    assert run("kv export", **other).stderr == ""
    for address in "https://localhost:8501", "unix:///run/consul.sock":
        assert run(command, **{variable: address}).stderr == ""
