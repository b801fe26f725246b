"""A starting node finds the nodes of its machine, and only those of its own pool."""

import asyncio
import contextlib
import os
import socket

import pytest

import gossip
from gossip._io import limits, local_nodes
from gossip._runtime.join.port_fallback import PortFallback
from tests.support.nodes import QUICK, SECONDS_MAX, own_loopback
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


PORT = gossip.Address(own_loopback(), 7946)


@pytest.fixture(autouse=True)
def _machine(monkeypatch):
    monkeypatch.setenv("GOSSIP_BIND", PORT.host)


@contextlib.asynccontextmanager
async def workers():
    """Gives a function that starts a node. Without healing, no node polls the port."""
    async with contextlib.AsyncExitStack() as stack:

        async def start(**settings):
            node = gossip.Node(**{"heal_interval": 0} | settings)
            stack.push_async_callback(node.close)
            return await node.start()

        yield start


def names(*nodes):
    return {node.name for node in nodes}


@pytest.mark.parametrize("leaves", [True, False])
async def test_the_node_that_gets_the_port_again_knows_the_others_and_their_state(leaves):
    async with workers() as start:
        first, *others = [await start(state=True) for _ in range(3)]
        others[0].state.shared["limit"] = b"10"
        await others[0].state.spread()
        await (first.__aexit__(None, None, None) if leaves else first.close())
        successor = await start(state=True)
        assert successor.address == PORT
        assert names(*successor.alive()) == names(successor, *others)
        assert successor.state.shared.setdefault("limit", b"default") == b"10"


async def test_a_worker_joins_a_node_that_got_the_port_while_its_predecessor_seemed_alive(
    monkeypatch,
):
    """A node on a fixed port looks for no local nodes, so only the worker can join the two."""
    monkeypatch.setattr(limits, "PORT_POLL_SECONDS", 0.001)
    monkeypatch.setattr(limits, "IDLE_BEAT_SECONDS", 0.05)
    async with workers() as start:
        first = await start(name="first", bind=str(PORT))
        worker = await start(**QUICK, heal_interval=3600)
        await until(lambda: worker.stats().seed_calls and worker.stats().core["probes"] > 3)
        await first.close()
        await start(name="second", bind=str(PORT))
        await until(lambda: worker.member("second"))


async def test_a_node_is_listed_while_it_runs_and_not_by_its_forked_child():
    async with workers() as start:
        first, second = await start(), await start()
        assert local_nodes.local_nodes(PORT, "") == sorted([first.address, second.address])
        assert local_nodes.local_nodes(PORT, "other") == []
        there, back = socket.socketpair()
        with there, back:
            if (child := os.fork()) == 0:
                back.send(b".")
                os._exit(len(back.recv(1)))
            try:
                there.recv(1)
                await second.close()
                assert local_nodes.local_nodes(PORT, "") == [first.address]
            finally:
                there.send(b".")
                os.waitpid(child, 0)


async def test_nodes_on_a_fixed_port_or_on_port_0_find_nobody():
    """A socket stands for the listed node: a real node could find the new ones by itself."""
    with (
        socket.create_server((PORT.host, 0)) as listed,
        local_nodes.register(PORT, "", listed.getsockname()[1]),
    ):
        listed.setblocking(False)
        for bind in str(PORT), f"{PORT.host}:0":
            async with workers() as start:
                await start(bind=bind)
            with pytest.raises(BlockingIOError):
                listed.accept()
        async with workers() as start:
            await start()
        listed.accept()[0].close()  # a node that may take a free port does call


async def test_each_label_has_its_own_pool_and_nobody_complains(monkeypatch, caplog):
    async with workers() as start:
        monkeypatch.setenv("GOSSIP_LABEL", "shop")
        shop = await start()
        assert shop.config.label == "shop"
        blog = await start(label="blog")
        second_shop, second_blog = await start(), await start(label="blog")
        assert names(*second_shop.alive()) == names(shop, second_shop)
        assert names(*second_blog.alive()) == names(blog, second_blog)
        assert "label" not in {each.code for each in (*shop.problems(), *blog.problems())}
        assert "label" not in " ".join(caplog.messages)


async def test_without_the_list_nodes_meet_at_the_port_and_labels_still_part_them(
    monkeypatch, tmp_path, caplog
):
    monkeypatch.setattr(local_nodes, "_SOCKETS", tmp_path / "missing")
    monkeypatch.setattr(limits, "LOCAL_JOIN_SECONDS", 0)
    async with workers() as start:
        first, second = await start(), await start(heal_interval=30, probe_interval=0.5)
        assert not (await start(label="blog")).joined
        assert f"it starts without the process that has {PORT}" in caplog.text
        await first.__aexit__(None, None, None)
        assert second.name in names(*await (await start()).wait_for(2, timeout=SECONDS_MAX))


async def test_names_that_another_program_holds_do_not_fail_a_start():
    with contextlib.ExitStack() as held:
        silent = held.enter_context(socket.create_server((PORT.host, 0)))
        for port in PORT.port, silent.getsockname()[1], 1, 99999:
            held.enter_context(local_nodes.register(PORT, "", port))
        async with workers() as start, asyncio.timeout(SECONDS_MAX):
            first = await start(state=True, tcp_timeout=3600)
            assert (first.address, first.state.ready) == (PORT, True)
            assert (await start(tcp_timeout=3600)).joined


async def test_a_stalled_holder_of_the_port_does_not_fail_a_start(monkeypatch, caplog):
    monkeypatch.setattr(limits, "LOCAL_START_SECONDS", 0)
    monkeypatch.setattr(limits, "PORT_POLL_SECONDS", 0.01)
    with socket.create_server(PORT), socket.socket(type=socket.SOCK_DGRAM) as packets:
        packets.bind(PORT)
        async with workers() as start:
            node = await start(state=True)
            assert not node.state.ready
            assert f"no answer from the local nodes at {PORT}" in caplog.text
            await until(lambda: node.stats().seed_calls)
            assert not node.state.ready


async def test_a_holder_that_ends_while_it_is_called_does_not_fail_a_start(monkeypatch, caplog):
    monkeypatch.setattr(limits, "LOCAL_JOIN_SECONDS", 0)  # as on a busy machine
    monkeypatch.setattr(PortFallback, "is_registered", lambda _: False)  # as without Linux
    with socket.socket(type=socket.SOCK_DGRAM) as packets:
        packets.bind(PORT)

        async def end(reader, writer):
            if await reader.read(1):
                server.close()
                packets.close()
            writer.close()

        async with await asyncio.start_server(end, *PORT) as server, workers() as start:
            node = await start(state=True)
            await until(lambda: node.state.ready)
    assert "it starts" not in caplog.text


async def test_a_holder_that_is_replaced_during_a_start_causes_no_warning(monkeypatch, caplog):
    check = PortFallback.check

    async def check_with_a_successor(self, driver):
        with socket.create_server(PORT):
            await check(self, driver)

    monkeypatch.setattr(PortFallback, "check", check_with_a_successor)
    with (
        socket.socket(type=socket.SOCK_DGRAM) as packets,
        local_nodes.register(PORT, "", PORT.port),
    ):
        packets.bind(PORT)
        async with workers() as start:
            await start()
    assert "it starts without" not in caplog.text


async def test_nodes_without_a_name_on_port_0_get_different_names():
    async with workers() as start:
        first = await start(bind=f"{PORT.host}:0")
        second = await start(bind=f"{PORT.host}:0", seeds=[str(first.address)])
        assert second.name == f"{socket.gethostname()}-{second.address.port}"
        assert names(*second.alive()) == names(first, second) != {first.name}
