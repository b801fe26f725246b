"""Groups from before and after a recovery meet. The tests say what gossip shows each engine."""

import asyncio
import json
import os
import resource
import shutil
import signal
import tempfile
from base64 import b64decode, b64encode
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from gossip.consensus.engine_requests import Requests
from gossip.consensus.errors import EngineError
from gossip.consensus.recovery import inspect_directory
from tests.interop.engine.bare import Server
from tests.interop.engine.pool import WITHIN, pool
from tests.support.waiting import fault_lasts, until

OUTAGE_SECONDS, ASK_SECONDS = 7.0, 3.0


class Machines:
    def __init__(self, folder):
        self.folder = folder
        self.started = []

    async def start(self, name, *seen, **settings):
        """Starts an engine, whose node has joined the servers `seen`."""
        server = Server(name, self.folder, **settings)
        self.started.append(server)
        await server.start([each.peer() for each in seen])
        return server

    async def group(self, *names):
        servers = [await self.start(name, expect=len(names)) for name in names]
        await meet(*servers)
        await write(servers[0], "founded")
        for server in servers:
            await until(lambda: read(server, stale=True), WITHIN, 0.1)  # noqa: B023
        await meet(*servers)  # now they announce their group
        return servers

    async def recover(self, name, copy_of=None):
        if copy_of:
            shutil.copytree(self.folder / copy_of, self.folder / name)
        await asyncio.to_thread(inspect_directory, self.folder / name, recover=True)

    async def lost_and_recovered(self, **settings):
        """Returns the survivor `a` of a group whose voters `b` and `c` are down."""
        await close(*await self.group("a", "b", "c"))
        await self.recover("a")
        survivor = await self.start("a", **settings)
        await write(survivor, "new")
        return survivor

    async def come_back(self):
        """Starts `b` and `c` where they reach only each other."""
        old = await self.start("b"), await self.start("c")
        await meet(*old)
        await write(old[0], "old")
        return old


@asynccontextmanager
async def machines():
    with tempfile.TemporaryDirectory() as folder:
        made = Machines(Path(folder))
        try:
            yield made
        finally:
            await close(*made.started)


async def close(*servers):
    await asyncio.gather(*(server.engine.close() for server in servers))


async def meet(*servers):
    for one in servers:
        await one.see([other.peer() for other in servers if other is not one])


async def write(server, value):
    data = b64encode(value.encode()).decode()
    await Requests(server.engine).write("set", WITHIN, key="owner", value=data)


async def read(server, **how):
    found = await Requests(server.engine).call("look", {"key": "owner", **how}, WITHIN)
    return "".join(b64decode(row["value"]).decode() for row in found["rows"])


async def is_stopped(server):
    """Returns the reason, after checking that the server serves nothing."""
    state = await server.until(lambda state: state.get("stopped"))
    for request in write(server, "x"), read(server), read(server, stale=True):
        with pytest.raises(EngineError, match="has stopped serving"):
            await request
    assert not state["leader"]
    return state["missing"]


async def conflict(server, words):
    await server.until(lambda state: words in " ".join(state.get("conflicts", ())))


@pytest.mark.cell(3, seconds=30)
async def test_an_old_majority_stops_when_it_meets_the_survivor_until_the_stop_is_undone():
    async with machines() as here:
        survivor = await here.lost_and_recovered()
        b, c = await here.come_back()  # in a partition, both groups serve
        await until(lambda: read(c, stale=True), WITHIN, 0.1)
        index = (await Requests(c.engine).call("look", {"key": "owner"}))["index"]
        waiting = asyncio.create_task(read(c, after=index, wait=WITHIN))
        await b.see([c.peer(), survivor.peer()])
        with pytest.raises(EngineError):  # not even the next request is served
            await write(b, "too late")
        await survivor.see([c.peer()])  # it is enough that one side sees the other
        with pytest.raises(EngineError):
            await waiting
        for server in b, c:
            reason = await is_stopped(server)
            assert "a is in a group that `gossip recover` made from this one" in reason
            assert f"delete {here.folder / server.name / 'stopped'} and restart" in reason
        assert await read(survivor) == "new"
        assert not survivor.told[-1].get("conflicts")

        await close(survivor, b, c)
        b, c = await here.start("b"), await here.start("c")
        await meet(b, c)
        assert b.told[0]["stopped"]
        assert await is_stopped(c) == reason

        await close(b, c)
        for name in "bc":
            (here.folder / name / "stopped").unlink()
        b, c = await here.start("b"), await here.start("c")
        await meet(b, c)
        assert await read(b) == "old"


@pytest.mark.cell(3, seconds=25)
async def test_a_majority_that_was_only_paused_during_the_recovery_stops():
    async with machines() as here:
        a, *old = await here.group("a", "b", "c")
        await close(a)
        await write(old[0], "old")
        for server in old:
            os.kill(server.told[-1]["process"], signal.SIGSTOP)
        await here.recover("a")
        survivor = await here.start("a")
        await fault_lasts(OUTAGE_SECONDS + 1)
        for server in old:
            os.kill(server.told[-1]["process"], signal.SIGCONT)
        await write(old[0], "resumed")
        await meet(survivor, *old)
        for server in old:
            await is_stopped(server)
        assert await read(survivor) == "founded"


@pytest.mark.cell(3, seconds=25)
async def test_a_later_member_knows_of_all_recoveries_when_the_survivor_is_gone():
    async with machines() as here:
        await close(await here.lost_and_recovered())
        await here.recover("a")
        survivor, fresh = await here.start("a"), await here.start("d")
        await meet(survivor, fresh)
        await fresh.until(lambda state: state["group"])
        await until(lambda: b'"recovered"' in (here.folder / "d/raft.db").read_bytes(), WITHIN, 0.1)
        await close(survivor, fresh)
        old = await here.start("b", await here.start("d"))
        assert "d is in a group that" in await is_stopped(old)


@pytest.mark.cell(3, seconds=25)
async def test_a_starting_voter_waits_for_a_missing_one_but_not_forever():
    async with machines() as here:
        survivor = await here.lost_and_recovered()
        b = await here.start("b")
        clock = asyncio.get_running_loop().time
        began, c = clock(), await here.start("c", b)
        await meet(b, c)
        assert await read(c) == "founded"
        assert clock() - began > ASK_SECONDS

        await close(c)
        c = await here.start("c", b, survivor)
        await b.see([c.peer()])
        await is_stopped(c)
        assert not any(state["leader"] for state in c.told)


@pytest.mark.cell(4, seconds=30)
async def test_a_drill_stops_and_the_group_goes_on_even_after_a_rolling_restart():
    async with machines() as here:
        live = await here.group("a", "b", "c")
        await fault_lasts(1.0)  # a recovery in the group's first moment would be older than that
        for place, name in enumerate("abc"):
            await close(live.pop(place))
            if name == "a":
                await here.recover("drill", copy_of="a")
            live.insert(place, await here.start(name, *live))
            await meet(*live)
            await live[place].until(lambda state: state["leader"])
            await write(live[place], "live")
        drill = await here.start("drill")
        await write(drill, "drill")

        await close(live.pop())  # the first to meet the drill knows nothing of its own
        live.append(await here.start("c", drill, *live))
        await meet(drill, *live)
        assert "which has kept its majority" in await is_stopped(drill)
        for server in live:
            assert await read(server) == "live"


@pytest.mark.cell(2, seconds=20)
async def test_a_member_that_hears_the_leader_before_any_gossip_still_learns_of_the_recovery():
    async with machines() as here:
        survivor, fresh = await here.lost_and_recovered(), await here.start("d")
        await survivor.see([fresh.peer()])
        await fresh.until(lambda state: state["leader"])
        await fault_lasts(1.0)
        await fresh.see([survivor.peer()])
        await until(lambda: b'"recovered"' in (here.folder / "d/raft.db").read_bytes(), WITHIN, 0.1)


@pytest.mark.cell(2, seconds=20)
async def test_two_independent_recoveries_are_reported_and_both_go_on():
    async with machines() as here:
        first = await here.lost_and_recovered()
        await here.recover("b")
        second = await here.start("b", first)
        await meet(first, second)
        await conflict(first, "b is in another Raft group than a: the two were recovered indep")
        await conflict(second, "a is in another Raft group than b: the two were recovered indep")
        assert (await read(first), await read(second)) == ("new", "founded")
        await first.see([])
        await first.until(lambda state: not state.get("conflicts"))


@pytest.mark.cell(4, seconds=25)
async def test_a_recovery_with_another_key_or_of_another_group_stops_nobody():
    async with machines() as here:
        await close(*await here.group("other"))
        await here.recover("other")
        without_key = await here.lost_and_recovered(keys=(b"\1" * 32,))
        other, (b, c) = await here.start("other"), await here.come_back()
        await meet(b, c, other, without_key)
        await conflict(b, "a is in another Raft group than b: its engine does not answer")
        await conflict(b, "other is in another Raft group than b: two groups were founded")
        assert [await read(each) for each in (b, other, without_key)] == ["old", "founded", "new"]


@pytest.mark.cell(2, seconds=20)
async def test_a_stop_on_a_full_disk_is_saved_later_and_does_not_outlast_its_group():
    async with machines() as here:
        survivor, marker = await here.lost_and_recovered(), here.folder / "b/stopped"
        old = await here.start("b")
        process, unlimited = old.told[-1]["process"], resource.RLIM_INFINITY
        resource.prlimit(process, resource.RLIMIT_FSIZE, (0, unlimited))
        await old.see([survivor.peer()])
        await is_stopped(old)
        resource.prlimit(process, resource.RLIMIT_FSIZE, (unlimited, unlimited))
        await until(lambda: marker.exists() and marker.read_text(), WITHIN, 0.1)
        assert json.loads(marker.read_text())["group"] == old.group
        await close(old)
        await here.recover("b")
        assert await read(await here.start("b")) == "founded"


@pytest.mark.cell(4, seconds=20)
async def test_a_program_loses_its_lead_as_soon_as_its_group_stops():
    async with pool(1, expect=1) as made:
        old = await made.led()
        await old.call("set", key="kept", value="it")
        await old.crash()
        await old.close()
        shutil.copytree(made.place(1), made.place(2))
        await asyncio.to_thread(inspect_directory, made.place(2), recover=True)
        old = await made.start(1, expect=1)
        await old.call("lead", name="job")
        await old.saw("leads", WITHIN, name="job")
        recovered = await made.start(2, expect=1)
        assert "has stopped serving" in (await old.saw("lost", WITHIN, name="job"))["why"]
        assert (await recovered.call("get", key="kept"))[0] == "it"
