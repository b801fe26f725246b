"""The copy of a pool's keys into a new Raft group, with a dict for the group."""

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._admin.pool_keys import fill_new_group
from gossip.catalog import KV
from gossip.catalog.kv import GROUP_TAG
from gossip.consensus import Group, kv
from gossip.consensus.errors import StepsRefused
from gossip.consensus.first_keys import COPIED, COPYING

GROUP = SimpleNamespace(lead=lambda name: nullcontext())
KEYS = {f"key/{number}": b"1" for number in range(100)}


class Keys:
    """fails_at: the index at which one write times out."""

    def __init__(self, index=1, fails_at=0):
        self.values, self.index, self._fails_at = {}, index, fails_at

    async def read(self, key, stale):
        return [key] * (key in self.values), self.index

    async def transact(self, steps):
        await asyncio.sleep(0)
        self.index += 1
        if self.index == self._fails_at:
            raise gossip.TimeoutExpired("no leader")
        for step in steps:
            if (step.verb, step.key in self.values) in (("get", False), ("cas", True)):
                raise StepsRefused([])
            if step.verb == "delete":
                del self.values[step.key]
            elif step.verb != "get":
                self.values[step.key] = step.value


@gossip.sim.test(seeds=1)
async def test_an_interrupted_copy_is_resumed(world):
    async with gossip.Node("a", state=True) as node:
        KV(node).update(KEYS)
        await fill_new_group(node.state.shared, GROUP, keys := Keys(fails_at=50))
        assert (keys.values, COPYING in keys.values) == (KEYS, False)
        await fill_new_group(node.state.shared, GROUP, keys := Keys())  # all folders were lost
        assert not keys.values


@gossip.sim.test(seeds=1)
async def test_a_group_whose_keys_were_deleted_gets_none(world):
    async with gossip.Node("a", state=True) as node:
        KV(node).update(KEYS)
        await fill_new_group(node.state.shared, GROUP, keys := Keys(index=9))
        assert (keys.values, COPIED in node.state.shared) == ({}, True)


@gossip.sim.test(seeds=1)
async def test_no_request_for_keys_passes_during_the_copy(world):
    keys = kv.KV(None, None, "a")
    keys.hold()
    requests = keys.read("a"), keys.read_page(""), keys.transact([]), keys.restore([])
    for request in *requests, anext(keys.backup()):
        with pytest.raises(gossip.TimeoutExpired, match="does not have the pool's keys yet"):
            await request


def group_of(node, keys, monkeypatch):
    """A program's group. Its engine answers each call with the number of `keys`."""

    async def call(self, op, body, timeout):
        row = {"key": "", "value": "", "version": len(keys.values)}
        return [row] if op == "list" else row

    monkeypatch.setattr("gossip.consensus.engine_requests.Requests.call", call)
    monkeypatch.setattr(kv.KV, "read", lambda _, key, stale: keys.read(key, stale))
    return Group(node, directory="unused", tag=GROUP_TAG, voter=False)


@gossip.sim.test(seeds=1)
async def test_the_map_of_a_program_waits_for_the_copy(world, monkeypatch):
    async with gossip.Node("a", state=True) as node:
        KV(node).update(KEYS)
        map = group_of(node, keys := Keys(), monkeypatch).map
        calls = map.get("a"), map.list(), map.set("a", b""), anext(map.watch("a"))
        results = asyncio.gather(*calls)
        with pytest.raises(gossip.TimeoutExpired, match="--from-pool"):
            await map.delete("a", timeout=1)
        await fill_new_group(node.state.shared, GROUP, keys)
        got, [listed], version, watched = await results
        assert {got.version, listed.version, version, watched.version} == {len(KEYS)}


@pytest.mark.parametrize(("old", "index"), [({}, 1), (KEYS, 9)])
@gossip.sim.test(seeds=1)
async def test_the_map_does_not_wait_if_no_copy_will_come(world, monkeypatch, old, index):
    async with gossip.Node("a", state=True) as node:
        KV(node).update(old)
        assert await group_of(node, Keys(index), monkeypatch).map.get("a", timeout=1) is None
