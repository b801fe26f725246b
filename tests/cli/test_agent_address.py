"""Each command uses the agent that its option or a variable names, or fails."""

import asyncio
import socket
from contextlib import asynccontextmanager

import click
import pytest
from click.testing import CliRunner

import gossip
from gossip.catalog import Services
from gossip.cli import _http_client, connect, watch
from gossip.cli._agent_address import HTTP, RPC, ExpectedAgent
from gossip.cli.main import main
from gossip.mesh.agent_client import AgentClient
from gossip.rpc import Client
from tests.support.nodes import own_loopback
from tests.support.signing_agents import agent
from tests.support.snapshots import command, key, snapshot

pytestmark = pytest.mark.sockets(runs=1)

# Each command, with the protocol by which it reaches an agent, and its arguments.
TABLE = {
    "agent": (None, ""),
    "app": (None, ""),
    "connect": (HTTP, "web --upstream db:5432 --wait 0"),
    "decode": (None, ""),
    "demo": (None, ""),
    "doctor": (RPC, ""),
    "event": (RPC, "deploy"),
    "force-leave": (RPC, "b"),
    "info": (RPC, ""),
    "intention check": (HTTP, "web db"),
    "intention create": (HTTP, "--deny --replace web db"),
    "intention delete": (HTTP, "web db"),
    "intention list": (HTTP, ""),
    "join": (RPC, "127.0.0.1:1"),
    "keygen": (None, ""),
    "keys": (RPC, ""),
    "kv delete": (RPC, "a"),
    "kv export": (RPC, ""),
    "kv get": (RPC, "a"),
    "kv import": (RPC, "[]"),
    "kv list": (RPC, ""),
    "kv put": (RPC, "a 1"),
    "leave": (RPC, ""),
    "maint": (RPC, "on"),
    "members": (RPC, ""),
    "monitor": (RPC, ""),
    "query": (RPC, "uptime"),
    "reachability": (RPC, ""),
    "recover": (None, ""),
    "reload": (RPC, ""),
    "rtt": (RPC, "b"),
    "services": (RPC, ""),
    "snapshot restore": (HTTP, "FILE"),
    "snapshot save": (HTTP, "FILE"),
    "store backup": (None, ""),
    "store copy": (None, ""),
    "store create": (None, ""),
    "store delete": (None, ""),
    "store list": (None, ""),
    "tags": (RPC, "zone=b"),
    "top": (RPC, ""),
    "validate": (None, ""),
    "watch": (HTTP, "services --wait 0"),
    "why": (RPC, "b"),
}
USING_AN_AGENT = [name for name, (protocol, _) in TABLE.items() if protocol]
OTHER = {RPC: HTTP, HTTP: RPC}


def leaves(group, prefix=""):
    context = click.Context(group)
    for name in group.list_commands(context):
        found = group.get_command(context, name)
        if isinstance(found, click.Group):
            yield from leaves(found, f"{prefix}{name} ")
        else:
            yield prefix + name, found


def test_each_command_has_a_row_and_the_options_of_its_protocol():
    def protocol_of(found):
        variables = [each.envvar for each in found.params]
        return next((each for each in OTHER if list(each.variables) in variables), None)

    assert {name: protocol_of(found) for name, found in leaves(main)} == {
        name: protocol for name, (protocol, _) in TABLE.items()
    }


@pytest.fixture
def run(tmp_path, monkeypatch):
    """Runs a command of the table. `default` stands for the default address of its protocol."""
    for module, name in [
        (watch, "log_to_stderr"),
        *((connect, each) for each in ("log_to_stderr", "forbid_dumps", "reuse_memory")),
        *((connect, each) for each in ("on_signal", "raise_file_limit")),
    ]:
        monkeypatch.setattr(module, name, lambda *_: None)  # they change the whole process
    monkeypatch.setattr("gossip.cli.intention.WAIT_SECONDS", 0)
    monkeypatch.setattr("gossip.cli.top.is_interactive", lambda: True)
    monkeypatch.setattr("textual.app.App.run", lambda _: None)
    (file := tmp_path / "file").write_bytes(snapshot(key("a")))

    def invoke(name, default, *more, **variables):
        protocol, arguments = TABLE[name]
        defaults = {protocol.parameter: str(default)}
        for word in reversed(name.split()):
            defaults = {word: defaults}
        words = *name.split(), *arguments.replace("FILE", str(file)).split(), *more
        variables = {variable: str(value) for variable, value in variables.items()}
        return command(*words, env=variables, default_map=defaults)

    return invoke


@pytest.fixture
def nobody():
    """An address that refuses connections."""
    with socket.socket() as held:
        held.bind((own_loopback(), 0))
        yield "{}:{}".format(*held.getsockname())


@asynccontextmanager
async def listener():
    """Yields the address of a server that hangs up, and a list of its connections."""
    seen = []

    def hang_up(_, writer):
        seen.append(writer)
        writer.close()

    async with await asyncio.start_server(hang_up, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}", seen


@asynccontextmanager
async def both_protocols():
    async with agent("a", rpc_addr="127.0.0.1:0") as a:
        yield a, {each: a.context.servers[each.parameter].address for each in OTHER}


@pytest.mark.parametrize("name", USING_AN_AGENT)
async def test_the_option_comes_first_and_then_the_variables_of_the_protocol(run, name):
    protocol = TABLE[name][0]
    ours, theirs = protocol.variables
    async with listener() as (named, reached), listener() as (other, misled):
        rest = dict.fromkeys(OTHER[protocol].variables, other)
        for options, variables in [
            *(((flag, named), {ours: other, theirs: other}) for flag in protocol.flags),
            ((), {ours: named, theirs: other}),
            ((), {ours: "", theirs: named}),
        ]:
            reached.clear()
            done = await run(name, other, *options, **variables, **rest)
            assert (done.exit_code, bool(reached), misled) == (3, True, []), done.output


@pytest.mark.parametrize("name", USING_AN_AGENT)
async def test_a_command_fails_if_the_other_protocol_names_another_agent(
    run, monkeypatch, nobody, name
):
    protocol = TABLE[name][0]
    by_rpc, by_http = Client._send, AgentClient._send

    def only(allowed, request, send, arguments):
        assert request in allowed  # at once, because some commands would never end
        return send(*arguments)

    monkeypatch.setattr(
        Client, "_send", lambda *its: only({"handshake", "stats"}, its[1], by_rpc, its)
    )
    monkeypatch.setattr(
        AgentClient, "_send", lambda *its: only({"agent/self"}, its[2], by_http, its)
    )
    async with both_protocols() as (_, addresses):
        for variable in OTHER[protocol].variables:
            done = await run(name, addresses[protocol], **{variable: nobody})
            assert done.exit_code == 3, done.output
            assert f"{variable} names {nobody}" in done.stderr
            assert protocol.flags[0] in done.stderr


@pytest.mark.parametrize("name", ["kv put", "members", "intention create", "snapshot restore"])
async def test_a_command_runs_if_any_variables_name_the_same_agent(run, nobody, name):
    protocol = TABLE[name][0]
    other = OTHER[protocol]
    async with both_protocols() as (_, addresses):
        for default, variables in [
            (addresses[protocol], {}),
            (addresses[protocol], dict.fromkeys(other.variables, "")),
            *((addresses[protocol], {each: addresses[other]}) for each in other.variables),
            (nobody, {each.variables[0]: addresses[each] for each in OTHER}),
        ]:
            done = await run(name, default, **variables)
            assert (done.exit_code, "_ADDR" in done.stderr) == (0, False), done.output


@pytest.mark.parametrize(
    ("named", "bound", "is_same"),
    [
        ("127.0.0.1", "127.0.0.1:8500", True),
        ("localhost:8501", "127.0.0.1:8501", True),
        ("https://localhost:8501/", "127.0.0.1:8501", True),
        ("0.0.0.0:8500", "127.0.0.1:8500", True),
        ("127.0.0.9:8500", "0.0.0.0:8500", True),
        ("127.0.0.1:8500", "[::]:8500", True),
        ("[::1]:8500", "[::1]:8500", True),
        ("127.0.0.1:8501", "127.0.0.1:8500", False),
        ("127.0.0.9:8500", "127.0.0.1:8500", False),
        ("192.0.2.1:8500", "0.0.0.0:8500", False),
        ("[::1]:8500", "0.0.0.0:8500", False),
        ("127.0.0.1:8500", "", False),
        ("unix:///run/consul.sock", "127.0.0.1:8500", False),
        ("http://[", "127.0.0.1:8500", False),
    ],
)
async def test_addresses_are_compared_by_the_socket_that_they_reach(named, bound, is_same):
    expected = ExpectedAgent("CONSUL_HTTP_ADDR", named, RPC, HTTP)
    assert (await expected.mismatch(bound) == "") == is_same


@pytest.mark.parametrize("name", ["members", "services", "doctor", "why", "top"])
async def test_no_node_stands_in_for_a_named_agent(run, monkeypatch, nobody, name):
    async with gossip.Node("b", bind="127.0.0.1:0", state=True) as node, Services(node):
        monkeypatch.setenv("GOSSIP_BIND", str(node.address))
        for variable in (*RPC.variables, *HTTP.variables):
            done = await run(name, nobody, **{variable: nobody})
            assert (done.exit_code, "Asked the node" in done.stderr) == (3, False)
        assert (await run("members", nobody)).exit_code == 0
        seed = "--seed", node.address
        assert (await run("members", nobody, *seed, CONSUL_HTTP_ADDR=nobody)).exit_code == 0


async def test_an_option_before_the_subcommand_of_snapshot_counts_too(tmp_path, nobody):
    async with both_protocols() as (_, addresses):
        words = "snapshot", "--http", addresses[HTTP], "save", tmp_path / "file"
        for variable in (*RPC.variables, *HTTP.variables):
            assert (await command(*words, env={variable: nobody})).exit_code == 0
        assert (await command(*words, "--http", nobody)).exit_code == 3


@pytest.mark.parametrize(
    ("options", "ssl", "url"),
    [
        ([], "", "http://127.0.0.1:1"),
        ([], "true", "https://127.0.0.1:1"),
        (["--http", "127.0.0.1:2"], "true", "http://127.0.0.1:2"),
        (["--ca-file", "ca.pem"], "", "https://127.0.0.1:1"),
        (["--ca-file", "ca.pem", "--http", "http://127.0.0.1:2"], "", "http://127.0.0.1:2"),
    ],
)
def test_an_agent_that_is_said_to_serve_https_gets_no_token_in_the_clear(
    monkeypatch, options, ssl, url
):
    monkeypatch.setattr("gossip.mesh.agent_client.client_context", lambda _: None)
    show = click.command()(_http_client.http(lambda agent: click.echo(agent.url)))
    variables = {"CONSUL_HTTP_ADDR": "127.0.0.1:1", "CONSUL_HTTP_SSL": ssl}
    assert CliRunner().invoke(show, options, env=variables).output == f"{url}\n"


def test_the_client_of_a_mesh_uses_https_if_it_has_a_ca_file(monkeypatch):
    monkeypatch.setattr("gossip.mesh.agent_client.client_context", lambda _: None)
    assert AgentClient("127.0.0.1:1", ca_file="ca.pem").url == "https://127.0.0.1:1"


@pytest.mark.parametrize(("mode", "warns"), [(0o644, True), (0o640, False)])
def test_a_command_warns_of_a_token_file_that_everybody_can_read(tmp_path, caplog, mode, warns):
    (file := tmp_path / "token").write_text("secret")
    file.chmod(mode)
    nothing = click.command()(_http_client.http(lambda agent: None))
    assert CliRunner().invoke(nothing, ["--token-file", str(file)]).exit_code == 0
    assert (f"{file}: everybody on this machine can read" in caplog.text) is warns


def test_an_address_with_a_query_is_refused():
    with pytest.raises(gossip.ConfigError, match="dc=west"):
        AgentClient("127.0.0.1:1?dc=west")
