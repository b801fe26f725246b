"""What programs call, at a group of one: its engine is real, and everything else is here."""

import asyncio
import json
import logging
import os
import signal
import sys
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager, closing

import pytest

import gossip
import gossip.consensus
import gossip.consensus.blocking
from tests.interop.engine.pool import SITE, WITHIN
from tests.interop.lab.addresses import Network
from tests.support.raft_steps import errors_without_a_majority, limits_of_a_group, steps_of_a_group
from tests.support.waiting import until

sys.path.insert(0, str(SITE))  # where gossip_raft is


@asynccontextmanager
async def alone(**settings):
    with tempfile.TemporaryDirectory() as folder:
        async with (
            gossip.Node("ctl", bind="127.0.0.1:0", **settings) as node,
            gossip.consensus.Group(node, directory=folder, expect=1) as group,
        ):
            await group.wait_for_leader(timeout=WITHIN)
            yield group


@pytest.mark.cell(1)
async def test_the_engine_answers_as_its_model_in_virtual_time_does():
    async with alone() as group:
        await steps_of_a_group(group, group)
        await limits_of_a_group(group)


@pytest.mark.cell(3)
async def test_engines_take_the_range_of_bind_from_its_end_and_never_its_first_port():
    with tempfile.TemporaryDirectory() as folder, closing(Network()) as network:
        bind = f"{network.host(1)}:7946-7949"
        async with AsyncExitStack() as stack:
            first = await stack.enter_async_context(gossip.Node("first", bind=bind))
            node = await stack.enter_async_context(gossip.Node("second", bind=bind))
            await first.close()

            def start(tag, **settings):
                made = gossip.consensus.Group(
                    node, directory=f"{folder}/{tag}", tag=tag, **settings
                )
                return stack.enter_async_context(made)

            assert [(await start(tag)).port for tag in "ab"] == [7949, 7948]
            with pytest.raises(gossip.BindError, match="widen that range"):
                await start("c")
            assert (await start("d", port=7960)).port == 7960


@pytest.mark.cell(1)
async def test_the_engine_fails_without_a_majority_as_its_model_does():
    with tempfile.TemporaryDirectory() as folder:
        async with (
            gossip.Node("ctl", bind="127.0.0.1:0") as node,
            gossip.consensus.Group(node, directory=folder) as group,
        ):
            await errors_without_a_majority(group)


@pytest.mark.cell(1)
async def test_a_map_compares_versions_and_tells_of_changes():
    async with alone() as group:
        watching = group.map.watch("b")
        assert await anext(watching) is None
        version = await group.map.set("b", b"\0\xff", if_version=0)
        entry = gossip.consensus.Entry("b", b"\0\xff", version)
        assert await anext(watching) == entry
        with pytest.raises(gossip.consensus.Conflict, match="has version") as caught:
            await group.map.set("b", b"", if_version=0)
        assert caught.value.version == version
        await group.map.set("a", b"")
        assert [entry.key for entry in await group.map.list()] == ["a", "b"]
        await group.map.delete("b", if_version=version)
        assert await anext(watching) is None
        assert await group.map.get("b") is None
        with pytest.raises(gossip.ArgumentError, match="a value has at most 524288 bytes"):
            await group.map.set("a", bytes(600_000))


@pytest.mark.cell(1)
async def test_leads_take_turns_and_one_that_gives_up_waiting_holds_up_nobody():
    async with alone() as group:
        holders = group.holders("job")
        assert (await anext(holders)).member is None
        async with group.lead("job") as first:
            assert await anext(holders) == gossip.consensus.Holder("job", "ctl", first.fence)
            with pytest.raises(gossip.TimeoutExpired, match="somebody else led 'job'"):
                async with group.lead("job", timeout=0.1):
                    pass
        async with group.lead("job", timeout=WITHIN) as second:
            assert second.fence > first.fence
            with pytest.raises(gossip.consensus.LeadLost):
                await group.map.set("a", b"", lead=first)
            await group.map.set("a", b"", lead=second)


@pytest.mark.cell(1)
async def test_a_job_runs_once_and_one_that_did_not_end_is_told_of():
    async with alone() as group:
        ran = []

        async def job():
            ran.append(1)
            if len(ran) == 2:
                raise ZeroDivisionError

        assert await group.once("tonight", job)
        assert not await group.once("tonight", job)
        with pytest.raises(ZeroDivisionError):
            await group.once("tomorrow", job)
        with pytest.raises(gossip.consensus.Unfinished, match="ctl began 'tomorrow'"):
            await group.once("tomorrow", job)
        assert len(ran) == 2
        assert await group.once("plain", lambda: ran.append(1))
        assert not await group.once("plain", job)
        assert len(ran) == 3


class Warnings(logging.Handler):
    def __init__(self):
        super().__init__(logging.WARNING)
        self.first = asyncio.get_running_loop().create_future()

    def emit(self, record):
        if not self.first.done():
            self.first.set_result(record.getMessage())


@pytest.mark.cell(1)
async def test_who_waits_for_a_group_is_told_that_it_is_closed():
    with tempfile.TemporaryDirectory() as folder:
        async with gossip.Node("ctl", bind="127.0.0.1:0") as node:
            async with gossip.consensus.Group(node, directory=folder, expect=2) as group:
                waiting = asyncio.create_task(group.wait_for_leader())
                status = group.watch()
                await anext(status)
            for each in (waiting, anext(status), group.wait_for_leader()):
                with pytest.raises(gossip.ClosedError, match="the group is closed"):
                    await asyncio.wait_for(each, WITHIN)


@pytest.mark.cell(1)
async def test_a_stranger_gets_no_answer_and_the_log_says_who_it_was():
    async with alone(key=bytes(32)) as group:
        heard, log = Warnings(), logging.getLogger("gossip.consensus")
        log.addHandler(heard)
        reader, writer = await asyncio.open_connection("127.0.0.1", group.port)
        greeting = json.dumps({"kind": "line", "id": "x", "name": "x", "group": ""}).encode()
        writer.write(len(greeting).to_bytes(4, "big") + greeting)
        assert await asyncio.wait_for(reader.read(), WITHIN) == b""
        writer.close()
        text = await asyncio.wait_for(heard.first, WITHIN)
        log.removeHandler(heard)
        assert text.startswith('ctl: refused a connection from="127.0.0.1"')


@pytest.mark.cell(1)
async def test_what_is_wrong_with_a_folder_is_said_at_the_start():
    with tempfile.TemporaryDirectory() as folder:
        async with gossip.Node("ctl", bind="127.0.0.1:0") as node:
            taken = f"{folder}/file"
            with open(taken, "w"):
                group = gossip.consensus.Group(node, directory=taken, expect=1)
            with pytest.raises(gossip.consensus.EngineError, match=f"folder {taken} cannot be"):
                await group.start()


@pytest.mark.cell(1)
async def test_a_program_without_asyncio_has_the_same_calls():
    def program(folder):
        ran = []

        async def job():
            ran.append(2)

        with (
            gossip.blocking.Node("ctl", bind="127.0.0.1:0") as node,
            gossip.consensus.blocking.Group(node, directory=folder, expect=1) as group,
        ):
            assert group.wait_for_leader(timeout=WITHIN).leader == "ctl"
            with group.lead("job") as lead:
                lead.check()
                assert next(group.holders("job")).fence == lead.fence
                version = group.map.set("a", b"1", lead=lead)
                with pytest.raises(gossip.TimeoutExpired), group.lead("job", timeout=0.1):
                    pass
            assert not lead.held
            entry = gossip.consensus.Entry("a", b"1", version)
            assert [group.map.get("a"), *group.map.list("a")] == [entry, entry]
            assert next(group.map.watch("a")) == entry
            assert group.once("tonight", lambda: ran.append(1))
            assert not group.once("tonight", lambda: ran.append(1))
            assert group.once("an async function", job)
        assert ran == [1, 2]
        with pytest.raises(gossip.ClosedError, match="node ctl is closed"):
            group.map.get("a")

    with tempfile.TemporaryDirectory() as folder:
        await asyncio.to_thread(program, folder)


@pytest.mark.cell(2)
async def test_a_second_worker_with_the_same_folder_waits_and_continues_as_the_same_voter():
    with tempfile.TemporaryDirectory() as folder:
        async with (
            gossip.Node("one", bind="127.0.0.1:0") as one,
            gossip.Node("two", bind="127.0.0.1:0", seeds=[str(one.address)]) as two,
            gossip.consensus.Group(one, directory=folder, expect=1) as first,
            gossip.consensus.Group(two, directory=folder, expect=1) as second,
        ):
            await first.map.set("key", b"kept", timeout=WITHIN)
            assert "on standby" in second.status.missing
            with pytest.raises(gossip.TimeoutExpired, match="on standby"):
                await second.map.get("key", timeout=0.01)
            async with gossip.Node("agent", bind="127.0.0.1:0") as agent:
                with pytest.raises(gossip.consensus.EngineError, match="used by another engine"):
                    await gossip.consensus.Group(agent, directory=folder, standby=False).start()
            await first.close()
            assert (await second.map.get("key", timeout=WITHIN)).value == b"kept"
            assert (await second.wait_for_leader(timeout=WITHIN)).group == first.status.group


@pytest.mark.cell(3, seconds=20)
async def test_voters_with_two_workers_each_keep_their_group_through_takeovers():
    """With two voters, each write needs both."""
    async with AsyncExitStack() as stack:
        folder, seeds, nodes = stack.enter_context(tempfile.TemporaryDirectory()), [], {}

        async def worker(name):
            node = await stack.enter_async_context(
                gossip.Node(name, bind="127.0.0.1:0", seeds=seeds)
            )
            seeds.append(str(node.address))
            group = gossip.consensus.Group(node, directory=f"{folder}/{name[0]}", expect=2)
            nodes[group] = node
            return await stack.enter_async_context(group)

        a1, a2, b1, b2 = [await worker(name) for name in ("a1", "a2", "b1", "b2")]
        await a1.map.set("key", b"1", timeout=WITHIN)
        await nodes[a1].close()  # as in a crash, its tag stays
        await a1.close()
        await a2.map.set("key", b"2", timeout=WITHIN)
        await b1.wait_for_leader(timeout=WITHIN)
        os.kill(b1.status.process, signal.SIGKILL)  # either worker may start the next engine
        await a2.map.set("key", b"3", timeout=WITHIN)
        await until(lambda: sum("standby" in each.status.missing for each in (b1, b2)) == 1, WITHIN)
        active = b2 if "standby" in b1.status.missing else b1
        assert (await active.map.get("key", timeout=WITHIN)).value == b"3"
