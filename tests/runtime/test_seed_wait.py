"""`seed_wait` in virtual time. tests/host/test_long_start.py has real servers."""

import asyncio
import socket

import pytest

import gossip
import gossip.sim
from gossip._io import seed_resolver
from gossip._serf.channel_tag import announced_scope, is_waiting
from tests.support.waiting import fault_lasts, nothing_happens, until

KEY, OTHER_KEY = gossip.generate_key(), gossip.generate_key()
WAIT = 45


class Pods:
    """Hosts whose seed is one name for all of them, as that of a headless Service."""

    def __init__(self, world, monkeypatch):
        self.world, self.nodes, self.started = world, {}, set()
        self.dns_error, self.dns_seconds = None, 0
        monkeypatch.setattr(seed_resolver, "lookup", self.lookup)

    async def lookup(self, name):
        await fault_lasts(self.dns_seconds)
        if self.dns_error:
            raise socket.gaierror(self.dns_error, "a text in any language")
        return [host.address for host in self.world.hosts]

    def start(self, name, **settings):
        async def program(name):
            given = {"seeds": ["pool"], "key": KEY, "seed_wait": WAIT} | settings
            self.nodes[name] = gossip.Node(name, **given)
            async with self.nodes[name]:
                self.started.add(name)
                await asyncio.Event().wait()

        return self.world.start(program, name)

    async def until_started(self, *names, within=3):
        return await self.world.until(lambda: self.started >= {*names}, within=within)

    async def run(self, name, **settings):
        host = self.start(name, **settings)
        await self.until_started(name)
        return host


@pytest.mark.parametrize("names", ["a", "abcde"])
@gossip.sim.test(seeds=2)
async def test_the_first_pods_start_at_once(world, monkeypatch, names):
    pods = Pods(world, monkeypatch)
    for name in names:
        pods.start(name, topics=True, topic_scope="shop", tags={"role": "web"})
    await pods.until_started(*names)
    members = pods.nodes["a"].alive
    await world.until(lambda: [is_waiting(x.meta) for x in members()] == [False] * len(names))
    assert all(announced_scope(x.meta) and x.tags == {"role": "web"} for x in members())


@pytest.mark.parametrize("seconds", [0, 2 * WAIT], ids=["fails", "times out"])
@gossip.sim.test(seeds=2)
async def test_a_pod_waits_as_long_as_the_name_server_fails(world, monkeypatch, caplog, seconds):
    pods = Pods(world, monkeypatch)
    await pods.run("old")
    pods.dns_error, pods.dns_seconds = socket.EAI_AGAIN, seconds
    pods.start("new")
    await fault_lasts(4 * WAIT)
    assert pods.started == {"old"}
    assert 1 <= caplog.text.count("waits until the name server answers") <= 7
    pods.dns_error = None
    await pods.until_started("new", within=seconds + 3)
    assert len(pods.nodes["new"].alive()) == 2


@gossip.sim.test(seeds=2)
async def test_pods_with_the_same_wrong_key_do_not_take_each_other_for_the_pool(world, monkeypatch):
    pods = Pods(world, monkeypatch)
    await pods.run("old")
    for name in "ab":
        pods.start(name, key=OTHER_KEY)
    await fault_lasts(3 * WAIT)
    assert len(pods.nodes["a"].alive()) == 2
    await pods.run("right")
    assert pods.started == {"old", "right"}


@gossip.sim.test(seeds=2)
async def test_silent_seeds_get_their_whole_time_after_an_outage_of_dns(world, monkeypatch, caplog):
    pods = Pods(world, monkeypatch)
    world.crash(await pods.run("lost"))
    pods.dns_error = socket.EAI_AGAIN
    pods.start("new")
    await fault_lasts(2 * WAIT)
    pods.dns_error = None
    assert await pods.until_started("new", within=WAIT + 15) >= WAIT - 1
    assert "starts without them" in caplog.text


@gossip.sim.test(seeds=2)
async def test_a_name_without_addresses_counts_as_a_silent_seed(world, monkeypatch):
    pods = Pods(world, monkeypatch)
    pods.dns_error = socket.EAI_NONAME
    pods.start("new")
    assert await pods.until_started("new", within=WAIT + 3) >= WAIT


@pytest.mark.parametrize(
    ("seeds", "starts"),
    [
        (["own", "other", "retired"], True),
        (["web.1/other:7946", "web.2/dns+retired"], True),
        ([lambda: ["other", "retired"]], True),
        (["own", "retired"], False),
        (["other.example", "retired"], False),
        (["other", "retired", "retired.example"], False),
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_failed_short_name_is_no_outage_if_that_of_another_machine_resolves(
    world, monkeypatch, seeds, starts
):
    async def lookup_as_systemd_resolved(name):
        if name.startswith("retired"):
            raise socket.gaierror(socket.EAI_AGAIN, "a temporary failure")
        return [(own if name == "own" else other).address]

    pods = Pods(world, monkeypatch)
    world.crash(other := await pods.run("other"))
    monkeypatch.setattr(seed_resolver, "lookup", lookup_as_systemd_resolved)
    own = pods.start("new", seeds=seeds)
    await fault_lasts(WAIT - 1)
    assert "new" not in pods.started
    await fault_lasts(2 * WAIT)
    assert ("new" in pods.started) == starts


@gossip.sim.test(seeds=2)
async def test_a_silent_seed_does_not_delay_a_pod_that_reaches_its_pool(world, monkeypatch):
    pods = Pods(world, monkeypatch)
    await pods.run("old", seed_wait=0)
    world.crash(await pods.run("lost"))
    await pods.run("new")


@pytest.mark.parametrize("settings", [{"seed_wait": None}, {"seeds": []}])
@gossip.sim.test(seeds=2)
async def test_a_node_does_not_wait_by_default_or_without_seeds(world, monkeypatch, settings):
    pods = Pods(world, monkeypatch)
    pods.dns_error = socket.EAI_AGAIN
    await pods.run("new", **settings)
    assert not is_waiting(pods.nodes["new"].local_member.meta)


@gossip.sim.test(seeds=2)
async def test_a_signal_ends_the_wait_of_a_node_that_handles_signals(world, monkeypatch):
    pods = Pods(world, monkeypatch)
    pods.dns_error = socket.EAI_AGAIN
    host = pods.start("new", handle_signals=True)
    await fault_lasts(5)
    await world.stop(host)
    assert world.now < 7


def no_seeds():
    raise OSError


@pytest.mark.sockets(runs=1)
async def test_a_serving_worker_of_its_machine_ends_the_wait_but_an_agent_does_not(gossip_isolated):
    async with gossip.Node("agent", delegate_protocol_version=5) as agent:
        node = gossip.Node("new", seeds=no_seeds, seed_wait=3600)
        starting = asyncio.create_task(node.start())
        try:
            await until(lambda: agent.member("new"))
            await nothing_happens(starting, seconds=0.3)
            async with gossip.Node("serving"):
                await until(starting.done)
        finally:
            await node.close()
        await starting


@pytest.mark.sockets(runs=1)
async def test_close_ends_the_wait(gossip_isolated, caplog):
    node = gossip.Node(seeds=no_seeds, seed_wait=3600)
    starting = asyncio.create_task(node.start())
    await until(lambda: "waits up to 3600 s" in caplog.text)
    assert [each.code for each in node.problems()] == ["seeds"]
    await node.close()
    with pytest.raises(gossip.ClosedError):
        await starting


def test_the_variable_is_the_default_and_a_wrong_one_is_named(monkeypatch):
    monkeypatch.setenv("GOSSIP_SEED_WAIT", "45")
    assert gossip.Node().config.seed_wait == 45
    assert gossip.Node(seed_wait=0).config.seed_wait == 0
    for text in "soon", "-1":
        monkeypatch.setenv("GOSSIP_SEED_WAIT", text)
        with pytest.raises(gossip.ConfigError, match="GOSSIP_SEED_WAIT"):
            gossip.Node()
    gossip.Memberlist()  # it has no such setting
