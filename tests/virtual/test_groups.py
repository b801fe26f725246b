"""The model of the Raft engine keeps the promises of docs/consensus.md."""

import asyncio
import contextlib
import random
import re
from pathlib import Path

import pytest

import gossip
import gossip.sim
from gossip._virtual import raft_fsm
from gossip.consensus import Group, LeadLost, Unfinished
from tests.support.raft_steps import errors_without_a_majority, limits_of_a_group, steps_of_a_group
from tests.virtual.programs import pool


async def server(name, groups, work=None):
    node = gossip.Node(name, seeds=["web-0", "web-1"])
    async with node, Group(node, directory="raft") as groups[name]:
        await (work(name, groups[name]) if work else asyncio.Event().wait())


async def grouped(world, size=3, work=None):
    groups = {}
    hosts = await pool(world, size, server, groups, work)
    await world.until(lambda: len(groups) == size and all(g.status.leader for g in groups.values()))
    return hosts, groups


@gossip.sim.test(seeds=2)
async def test_it_answers_as_the_engine_does(world):
    _, groups = await grouped(world)
    await steps_of_a_group(groups["web-0"], groups["web-2"])
    await limits_of_a_group(groups["web-1"])


@gossip.sim.test(seeds=1)
async def test_it_fails_without_a_majority_as_the_engine_does(world):
    async with gossip.Node("alone") as node, Group(node, directory="raft") as group:
        await errors_without_a_majority(group)


def test_its_limits_are_those_of_the_engine():
    source = (Path(__file__).resolve().parents[2] / "engine" / "fsm.go").read_text()
    for name in "key", "value", "map", "queue":
        number, shift = re.search(rf"\t{name}Max += ([\d_]+)(?: << (\d+))?", source).groups("0")
        assert getattr(raft_fsm, f"{name.upper()}_MAX") == int(number) << int(shift)


@gossip.sim.test(seeds=1)
async def test_a_full_map_and_a_full_queue_refuse_more(world, monkeypatch):
    monkeypatch.setattr(raft_fsm, "MAP_MAX", 10)
    monkeypatch.setattr(raft_fsm, "QUEUE_MAX", 1)
    async with gossip.Node("alone") as node, Group(node, directory="raft", expect=1) as group:
        for _ in range(2):
            await group.map.set("a", bytes(9))
        with pytest.raises(gossip.RequestError, match="the map would be larger than 10 bytes"):
            await group.map.set("b", b"")
        await group.map.delete("a")
        await group.map.set("b", bytes(9))
        async with group.lead("job"):
            with pytest.raises(gossip.RequestError, match='are already queued for "job"'):
                await group.lead("job").__aenter__()


@gossip.sim.test(seeds=3)
async def test_a_minority_can_do_nothing_and_a_majority_goes_on(world):
    hosts, groups = await grouped(world)
    await groups["web-0"].map.set("a", b"1")
    world.partition(hosts[1:], hosts[:1])
    await groups["web-1"].map.set("a", b"2")
    with pytest.raises(gossip.TimeoutExpired):
        await groups["web-0"].map.get("a", timeout=10)
    assert not groups["web-0"].status.leader
    world.heal()
    assert (await groups["web-0"].map.get("a")).value == b"2"


@gossip.sim.test(seeds=1)
async def test_the_map_outlives_a_restart_of_all_and_a_spare_replaces_a_voter(world):
    hosts, groups = await grouped(world, 4)
    await groups["web-3"].map.set("a", b"1")
    for host in hosts:
        await world.restart(host)
    await asyncio.sleep(5)
    assert groups["web-3"].status.voters == ("web-0", "web-1", "web-2")
    world.crash(hosts[0])
    await asyncio.sleep(15)
    world.crash(hosts[1])
    assert (await groups["web-3"].map.get("a")).value == b"1"


@pytest.mark.slow
@pytest.mark.parametrize(("fault", "seconds"), [("kill", 2), ("crash", 15)])
@gossip.sim.test(seeds=5)
async def test_the_next_one_leads_in_time(world, fault, seconds):
    leaders = []

    async def work(name, group):
        async with group.lead("billing"):
            leaders.append(name)
            await asyncio.Event().wait()

    hosts, _ = await grouped(world, work=work)
    await world.until(lambda: leaders)
    getattr(world, fault)(next(host for host in hosts if host.name == leaders[0]))
    await world.until(lambda: len(leaders) == 2, within=seconds)


@pytest.mark.slow
@gossip.sim.test(seeds=10)
async def test_no_two_lead_at_once_whatever_the_network_does(world):
    inside, fences = set(), []

    async def work(name, group):
        while True:
            with contextlib.suppress(LeadLost):
                async with group.lead("billing") as lead:
                    assert not inside
                    inside.add(name)
                    fences.append(lead.fence)
                    try:
                        await asyncio.sleep(random.uniform(0, 20))
                    finally:
                        inside.remove(name)

    hosts, _ = await grouped(world, 4, work)
    for _ in range(15):
        world.network(loss=random.choice([0, 0.3]), delay=(0.001, random.choice([0.002, 0.5])))
        world.partition(hosts, random.sample(hosts, random.randrange(3)))
        await asyncio.sleep(random.uniform(0, 20))
    assert len(fences) > 3
    assert fences == sorted(set(fences))


@gossip.sim.test(seeds=1)
async def test_a_job_whose_process_crashed_is_unfinished(world):
    begun = []

    async def work(name, group):
        async def job():
            begun.append(name)
            await asyncio.Event().wait()

        await (group.once("migrate", job) if name == "web-2" else asyncio.Event().wait())

    hosts, groups = await grouped(world, work=work)
    await world.until(lambda: begun)
    world.crash(hosts[2])
    with pytest.raises(Unfinished, match="web-2 began 'migrate'"):
        await groups["web-0"].once("migrate", print)


@gossip.sim.test(seeds=2)
async def test_voters_that_shut_down_together_pass_their_votes_to_spares(world):
    _, groups = await grouped(world, 6)
    voters = groups["web-0"].status.voters
    await groups["web-0"].map.set("a", b"1")
    await asyncio.gather(*(groups.pop(name).close() for name in voters))
    for group in groups.values():
        assert (await group.map.get("a", timeout=2)).value == b"1"


@gossip.sim.test(seeds=1)
async def test_a_client_neither_founds_a_group_nor_gets_a_vote(world):
    async with (
        gossip.Node("client") as node,
        Group(node, directory="client", expect=1, voter=False) as client,
    ):
        with pytest.raises(gossip.TimeoutExpired):
            await client.map.get("a", timeout=5)
        async with (
            gossip.Node("server", seeds=[str(node.address)]) as other,
            Group(other, directory="server", expect=1),
        ):
            await client.map.set("a", b"1")
        with pytest.raises(gossip.TimeoutExpired):
            await client.map.get("a", timeout=20)
        assert client.status.voters == ("server",)
