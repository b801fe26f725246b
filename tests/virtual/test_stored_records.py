"""`state.shared` in the store, in virtual time."""

import asyncio
import struct

import gossip
import gossip.sim
from gossip._store.model import model_at
from gossip._store.rows import Row

FOLDER = "/var/lib/site"
DAY = 86400


async def program(name, seeds, store):
    async with gossip.Node(name, seeds=seeds, state=True, store=store):
        await asyncio.Event().wait()


async def start(world, name, *seeds, store=FOLDER, clock=0):
    host = world.start(program, name, seeds, store)
    host.clock = clock
    await host.process.started.wait()
    return host


def records(host):
    return dict(host.node.state.shared)


def rows():
    return model_at(FOLDER).rows("records")


def count_hours(more):
    """As if the pool had run for so many hours since its first."""
    own = model_at(FOLDER).spaces["/store"]
    first, at = struct.unpack(">qq", own[b"hours"].value[:16])
    later = [struct.pack(">qq", first + hour, at + 3600 * hour) for hour in range(more + 1)]
    own[b"hours"] = own[b"hours"]._replace(value=b"".join(later))


@gossip.sim.test(seeds=1)
async def test_records_survive_a_crash_of_all_and_the_last_change_survives_a_stop(world):
    a = await start(world, "a")
    b = await start(world, "b", "a")
    a.node.state.shared.update({"flag": b"a", "gone": b"1", "empty": b""})
    await asyncio.sleep(1)
    b.node.state.shared["flag"] = b"b"
    del b.node.state.shared["gone"]
    await asyncio.sleep(0.6)
    world.kill(a)
    world.kill(b)
    c = await start(world, "c")
    assert records(c) == {"flag": b"b", "empty": b""}
    c.node.state.shared["flag"] = b"c"
    await c.node.close()
    assert records(await start(world, "d")) == {"flag": b"c", "empty": b""}


@gossip.sim.test(seeds=1)
async def test_changes_during_a_failure_are_saved_later_and_an_older_write_loses(world):
    a, b = await start(world, "a"), await start(world, "b")
    model_at(FOLDER).fail("down", "a")
    a.node.state.shared.update({"both": b"older", "own": b"a"})
    await asyncio.sleep(2)
    b.node.state.shared["both"] = b"newer"
    await asyncio.sleep(2)
    model_at(FOLDER).heal()
    await asyncio.sleep(2)
    assert records(await start(world, "c")) == {"both": b"newer", "own": b"a"}


@gossip.sim.test(seeds=1)
async def test_a_row_from_a_clock_that_was_ahead_does_not_beat_later_writes(world):
    a = await start(world, "a", clock=30 * DAY)
    a.node.state.shared["flag"] = b"old"
    await world.stop(a)
    b = await start(world, "b")
    b.node.state.shared["flag"] = b"new"
    await world.stop(b)
    assert records(await start(world, "c")) == {"flag": b"new"}


@gossip.sim.test(seeds=1)
async def test_a_deleted_record_is_pruned_after_three_days_of_uptime_but_not_of_downtime(world):
    a = await start(world, "a")
    a.node.state.shared.update({"kept": b"1", "gone": b"1"})
    del a.node.state.shared["gone"]
    await asyncio.sleep(2)
    await world.stop(a)
    saved = dict(model_at(FOLDER).spaces["/store"])
    b = await start(world, "b", clock=4 * DAY)
    await asyncio.sleep(2)
    await world.stop(b)
    assert rows().keys() == {b"kept", b"gone"}
    model_at(FOLDER).spaces["/store"] = saved
    count_hours(96)
    c = await start(world, "c", clock=4 * DAY)
    await asyncio.sleep(2)
    assert rows().keys() == {b"kept"}
    assert records(c) == {"kept": b"1"}


async def miss_days(world):
    """Returns a member of a pool that has run for four days without the store."""
    a = await start(world, "a")
    a.node.state.shared["deleted since"] = b"1"
    await asyncio.sleep(2)
    await world.stop(a)
    model = model_at(FOLDER)
    stale = {space: dict(each) for space, each in model.spaces.items()}
    count_hours(96)
    model.spaces["/records"] = {}
    ran_on = await start(world, "b", clock=4 * DAY)
    ran_on.node.state.shared["present"] = b"1"
    model.fail("down", "b")  # as a worker without the setting
    model.spaces = stale
    return ran_on


@gossip.sim.test(seeds=1)
async def test_a_store_that_missed_days_brings_no_deleted_record_back(world):
    ran_on, model = await miss_days(world), model_at(FOLDER)
    c = await start(world, "c", "b", clock=4 * DAY)
    await asyncio.sleep(10)
    assert records(c) == records(ran_on) == {"present": b"1"}
    assert rows().keys() == {b"present"}
    assert [row.value for row in model.rows("lost/records").values()] == [b"1"]
    assert "deleted since" in c.node.problems()[0].text


@gossip.sim.test(seeds=1)
async def test_the_store_counts_as_current_only_after_its_outdated_rows_have_gone(world):
    ran_on, model = await miss_days(world), model_at(FOLDER)
    c = world.start(program, "c", [], FOLDER)
    c.clock = 4 * DAY
    world.partition([c], [ran_on])
    await asyncio.sleep(0.2)  # c has loaded its rows
    model.fail("down", "c")
    await c.process.started.wait()
    await asyncio.sleep(0.3)
    model.heal("c")
    model.latency = 4
    await asyncio.sleep(0.6)  # c is saving for the first time
    assert "deleted since" in records(c)
    world.heal()
    await asyncio.create_task(c.node.join("b"), context=c.process.context.copy())
    await world.until(lambda: "deleted since" not in records(c), step=0.1)
    hours = model.rows("store")[b"hours"]
    await world.until(lambda: model.rows("store")[b"hours"] != hours, step=0.1)
    world.kill(c)
    model.latency = 0.002
    await start(world, "d", "b", clock=4 * DAY)
    await asyncio.sleep(10)
    assert records(ran_on) == {"present": b"1"}


@gossip.sim.test(seeds=1)
async def test_a_row_that_is_no_record_is_kept_and_reported(world):
    model_at(FOLDER).spaces["/records"] = {b"k": Row(b"k", 1, b"short")}
    a = await start(world, "a")
    await asyncio.sleep(2)
    assert (records(a), rows().keys()) == ({}, {b"k"})
    assert "keeps 1 row of records that cannot be read" in a.node.problems()[0].text
