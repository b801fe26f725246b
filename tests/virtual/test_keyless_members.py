"""`allow_keyless_members` connects members with and without a key, while a pool gets its key."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._link.dialer import Dialer
from tests.virtual.echo_pool import connections, echo
from tests.virtual.topic_pool import Log

KEY = bytes(32)
KEYLESS = {"plaintext": True}
UNVERIFIED = {"key": KEY, "gossip_verify_incoming": False, "gossip_verify_outgoing": False}
ALLOWING = UNVERIFIED | {"allow_keyless_members": True}


async def pair(world, dialer, other):
    a = await world.run(echo, "a", Log(), dialer | {"topics": True})
    b = await world.run(echo, "b", Log(), other | {"topics": True, "seeds": ["a"]})
    await asyncio.sleep(8)
    return a, b


def kinds(host):
    return ["tls" if each.has_tls else "plain" for each in connections(host) if each.accepted]


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        (ALLOWING, KEYLESS, ["plain"]),
        (UNVERIFIED, KEYLESS, []),
        (ALLOWING, ALLOWING, ["tls"]),
        (ALLOWING, UNVERIFIED, ["tls"]),
        (ALLOWING, ALLOWING | {"key": bytes(range(32))}, []),
    ],
)
@gossip.sim.test(seeds=1)
async def test_only_the_setting_and_a_missing_key_turn_tls_off(world, one, other, expected, order):
    a, b = await pair(world, *[one, other][::order])
    assert kinds(a) == kinds(b) == expected


@gossip.sim.test(seeds=1)
async def test_outdated_gossip_does_not_turn_tls_off(world, monkeypatch):
    monkeypatch.setattr(Dialer, "_may_omit_tls", lambda *_: True)
    a, b = await pair(world, ALLOWING, ALLOWING)
    assert kinds(a) == kinds(b) == []


@gossip.sim.test(seeds=1)
async def test_a_member_that_gets_a_key_while_it_runs_is_dialed_with_tls(world):
    a, b = await pair(world, ALLOWING, ALLOWING | KEYLESS | {"key": None})
    b.node.keyring.add(KEY)
    await world.until(lambda: kinds(a) == ["tls"], within=5)


@gossip.sim.test(seeds=1)
async def test_the_setting_is_a_problem_for_as_long_as_it_is_on(world):
    a, b = await pair(world, ALLOWING, UNVERIFIED)
    assert [each.code for each in a.node.problems()] == ["keyless"]
    assert not b.node.problems()


def test_the_setting_is_refused_while_incoming_gossip_is_verified():
    with pytest.raises(gossip.ConfigError, match="requires gossip_verify_incoming=False"):
        gossip.NodeConfig(key=KEY, allow_keyless_members=True)


NEW = bytes(range(32))
ENCRYPTION = KEYLESS, ALLOWING, {"key": KEY, "gossip_verify_incoming": False}, {"key": KEY}
ROTATION = [{"key": keys} for keys in ([KEY], [KEY, NEW], [NEW, KEY], [NEW])]


@pytest.mark.slow
@pytest.mark.parametrize("steps", [ENCRYPTION, ROTATION], ids=["encryption", "rotation"])
@gossip.sim.test(seeds=1)
async def test_the_steps_of_the_manual_keep_all_entries(world, steps):
    settings = dict.fromkeys("ab", steps[0])
    entries = {}
    pages = [f"page{number}" for number in range(20)]

    async def worker(name):
        site = gossip.App("site")
        views = gossip.Entries[str, int]()
        entries[name] = views.local

        @site.function(handover=views)
        async def count(page: str) -> None:
            views[page] = views.get(page, 0) + 1

        async with gossip.Node(name, seeds=["a", "b"], **settings[name]) as node, site.run(node):
            for page in pages:
                await count.at_owner(page)
            await asyncio.Event().wait()

    hosts = []
    for name in settings:
        hosts.append(await world.run(worker, name))
        await asyncio.sleep(5)
    for step in steps[1:]:
        for host in hosts:
            await world.stop(host)
            settings[host.name] = step
            await world.restart(host)
            await asyncio.sleep(5)
    assert entries["a"] | entries["b"] == dict.fromkeys(pages, 8)
