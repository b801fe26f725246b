"""`gossip.rpc.Client` and its blocking twin at an agent of ours."""

from __future__ import annotations

import asyncio
import inspect
import logging

import pytest

import gossip
from gossip._serf.coordinates import Coordinate
from gossip.rpc import (
    AgentQuery,
    Client,
    KeyChangeError,
    NoAgentError,
    Stream,
    blocking,
    read_auth_key,
)
from gossip.rpc.wire import Session, encode
from tests.support import rpc_agents as agents

AUTH_KEY = "a key of the RPC"


async def test_members_are_found_by_patterns() -> None:
    async with (
        agents.agent(tags={"role": "web"}) as server,
        agents.node("db-1", server.node, tags={"role": "db", "zone": "b"}),
        Client(str(server.address)) as client,
    ):
        await server.node.wait_for(2)
        everybody = {member.name: member for member in await client.members()}
        assert everybody.keys() == {"web-1", "db-1"}
        own = server.node.member("db-1")
        assert own is not None
        assert everybody["db-1"].address == own.address
        assert everybody["db-1"].tags == {"role": "db", "zone": "b"}
        assert [each.name for each in await client.members(name="db-.*", status="alive")] == [
            "db-1"
        ]
        assert await client.members(tags={"role": "d"}) == [], "patterns fit the whole text"
        rows = {row.member.name: row for row in await client.pool()}
        assert rows["db-1"].age is not None
        assert rows["web-1"].rtt is None


async def test_the_round_trip_of_a_member_is_measured_and_not_estimated() -> None:
    async with (
        agents.agent(probe_interval=3600) as server,
        agents.node("db-1", server.node),
        Client(str(server.address)) as client,
    ):
        await server.node.wait_for(2)
        server.node._serf.coordinate = lambda _: Coordinate(height=0.5)
        server.node._serf.measured_rtt = {"db-1": 0.001}.get
        assert server.node.distance("db-1") > 0.1
        rows = {row.member.name: row.rtt for row in await client.pool()}
        assert rows == {"web-1": None, "db-1": 0.001}


async def test_events_are_told_and_queries_answered() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        events = await client.events("user:deploy", "query")
        await client.send_event("other", b"")
        await client.send_event("deploy", b"v7", coalesce=False)
        assert await anext(events) == gossip.UserEvent("deploy", b"v7", 2, False)
        answers = await client.query("uptime", b"?", ack=True)
        asked = await anext(events)
        assert isinstance(asked, AgentQuery)
        assert (asked.name, asked.payload) == ("uptime", b"?")
        await client.respond(asked, b"12 days")
        assert [answer async for answer in answers] == [
            gossip.QueryAck("web-1"),
            gossip.QueryResponse("web-1", b"12 days"),
        ]
        with pytest.raises(gossip.RequestError, match="No pending queries"):
            await client.respond(asked, b"again")
        await events.close()
        assert [event async for event in events] == []


async def test_a_stream_of_everything_begins_with_the_next_event() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        events = await client.events()
        await client.send_event("deploy", b"v7")
        assert await anext(events) == gossip.UserEvent("deploy", b"v7", 1, True)


async def test_a_stream_that_nobody_holds_takes_no_room() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        await client.watch("user_event")
        held = await client.events()
        await client.send_event("deploy", b"v7")
        assert await anext(held) == gossip.UserEvent("deploy", b"v7", 1, True)
        assert list(client._streams.values()) == [held]


async def test_a_record_that_is_none_ends_the_connection_and_not_the_patience() -> None:
    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        asked = Session()
        while data := await reader.read(1000):
            asked.feed(data)
            while (step := asked.next()) is not None:
                done = step if isinstance(step, bytes) else encode({"Error": "", "Seq": step.seq})
                writer.write(done)
                if not isinstance(step, bytes):
                    writer.write(encode({"Error": "", "Seq": step.seq}, {"no": "log line"}))
        writer.close()
        ended.set()

    ended = asyncio.Event()
    agent = await asyncio.start_server(answer, "127.0.0.1", 0)
    address = str(gossip.Address(*agent.sockets[0].getsockname()))
    async with agent, Client(address) as client:
        lines = await client.monitor()
        with pytest.raises(NoAgentError, match="does not speak Serf's RPC: 'Log'"):
            await anext(lines)
    await ended.wait()


async def test_all_events_of_our_agents_can_be_watched() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        events = await client.watch("member_joined", "member_left")
        async with agents.node("db-1", server.node):
            joined = await anext(events)
            assert joined.event["event"] == "member_joined"
            assert joined.event["member"]["name"] == "db-1"
        assert (await anext(events)).event["event"] == "member_left"
        with pytest.raises(gossip.RequestError, match="requested by kind"):
            await client.watch("nonsense")


async def test_the_log_is_told_from_its_last_lines_on() -> None:
    log = logging.getLogger("gossip")
    async with agents.agent() as server, Client(str(server.address)) as client:
        log.warning("before %s", "it")
        lines = await client.monitor("warn")
        assert (await anext(lines)).endswith("[WARN] gossip: before it")
        log.error("after it")
        assert (await anext(lines)).endswith("[ERR] gossip: after it")


async def test_tags_and_keys_are_changed() -> None:
    old, new = (gossip.encode_key(gossip.generate_key()) for _ in range(2))
    async with (
        agents.agent(key=old, tags={"role": "web", "old": "x"}) as server,
        Client(str(server.address)) as client,
    ):
        await client.set_tags({"zone": "b"}, delete=["old"])
        assert server.node.tags == {"role": "web", "zone": "b"}
        assert (await client.install_key(new)).answered == 1
        await client.use_key(new)
        assert (await client.list_keys()).keys == {old: 1, new: 1}
        assert (await client.key_details())["primary_keys"] == {new: 1}
        with pytest.raises(KeyChangeError, match="web-1: removing the primary key") as refused:
            await client.remove_key(new)
        assert refused.value.counts.failed == 1


async def test_what_the_agent_says_of_itself() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        assert await client.version()
        assert (await client.stats())["serf"]["members"] == "1"
        assert (await client.details())["members"]["alive"] == 1
        assert await client.coordinate("web-1") == server.node.coordinate()
        assert await client.coordinate("nobody") is None
        with pytest.raises(gossip.RequestError, match="refused"):
            await client.join("127.0.0.1:1")


async def test_a_leave_ends_the_agent() -> None:
    ended = asyncio.Event()
    async with agents.agent(on_leave=ended.set) as server:
        async with Client(str(server.address)) as client:
            await client.leave()
        await ended.wait()
        assert not server.node.joined


async def test_an_agent_with_a_key() -> None:
    async with agents.agent(auth_key=AUTH_KEY) as server:
        address = str(server.address)
        async with Client(address, auth_key=AUTH_KEY) as client:
            assert len(await client.members()) == 1
        async with Client(address) as client:
            with pytest.raises(NoAgentError, match="needs a key"):
                await client.members()
        with pytest.raises(NoAgentError, match="refuses the key"):
            await Client(address, auth_key="another").connect()


async def test_an_agent_that_goes_ends_calls_and_streams() -> None:
    async with agents.agent() as server:
        client = await Client(str(server.address)).connect()
        events = await client.events()
        await server.close()
        with pytest.raises(NoAgentError, match="has gone"):
            await anext(events)
        with pytest.raises(NoAgentError, match="has gone"):
            await client.members()
        await client.close()
        with pytest.raises(NoAgentError, match="no agent at 127"):
            await Client(str(client.address)).connect()


async def test_without_asyncio_it_is_the_same() -> None:
    async with agents.agent() as server:

        def program() -> None:
            with blocking.Client(str(server.address)) as client:
                assert [member.name for member in client.members()] == ["web-1"]
                events = client.events("user")
                client.send_event("deploy", b"v7")
                assert next(events) == gossip.UserEvent("deploy", b"v7", 1, True)
                assert list(client.query("_serf_ping", ack=True)) == [gossip.QueryAck("web-1")]
                events.close()
                assert list(events) == []
                client.close()  # at the end of the block once more
            with pytest.raises(gossip.StateError, match="make another one"):
                client.members()
            nobody = blocking.Client("127.0.0.1:1")
            with pytest.raises(NoAgentError), nobody:
                pass
            assert nobody._runner is None, "its loop would stay open"

        await asyncio.to_thread(program)
        with pytest.raises(gossip.StateError, match="an event loop runs"):
            blocking.Client(str(server.address)).connect()


@pytest.mark.parametrize(("one", "twin"), [(Client, blocking.Client), (Stream, blocking.Stream)])
def test_the_blocking_twin_has_the_same_calls(one: type, twin: type) -> None:
    of_the_client = {"put", "end"}
    names = {name for name in vars(one) if not name.startswith("_")} - of_the_client
    assert names <= {name for name in dir(twin) if not name.startswith("_")}
    for name in filter(lambda each: callable(vars(one)[each]), names):
        ours, theirs = (inspect.signature(vars(cls)[name]).parameters for cls in (one, twin))
        assert ours == theirs


def test_the_file_of_the_key(tmp_path, caplog) -> None:
    path = tmp_path / "rpc.key"
    for bad in ("", "two\nlines", "x" * 5000):
        path.write_text(bad)
        with pytest.raises(gossip.ConfigError, match="one line"):
            read_auth_key(path)
    path.write_text(f"{AUTH_KEY}\n")
    path.chmod(0o644)
    caplog.clear()
    assert read_auth_key(path) == AUTH_KEY
    [told] = caplog.messages
    assert told == f"{path}: everybody on this machine can read this secret; run chmod 600 on it"
