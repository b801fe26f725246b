"""Writes the files of the library. The recorder runs it with the release, so it imports nothing
else of the checkout that needs today's package.

Arguments: the release's version, the folder, and the URL of an empty PostgreSQL database.
"""

import asyncio
import dataclasses
import json
import shutil
import subprocess
import sys
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import gossip
from gossip.sim import scenario
from tests.recorded import diary, ledger, shop
from tests.recorded.recordings import has, host, records_of
from tests.support.waiting import until

KEYS = [bytes(range(first, first + size)) for first, size in ((0, 32), (50, 16), (100, 24))]
EVENTS = 3
RAFT_KEYS = {
    f"{place}/{key}": value
    for place in ("snapshot", "log")
    for key, value in {"flag": b"on", "binär": bytes(range(256)), "large": b"x" * 70_000}.items()
}
SECONDS_MAX = 50


def command(version, *arguments):
    main = "from gossip.agent.main import main; main()"
    program = ("-m", "gossip") if has(version, "agent") else ("-c", main)
    return subprocess.check_output([sys.executable, "-P", *program, *map(str, arguments)])


async def write_keys(folder, version):
    """A generated key, and a keyring after a rotation to the second of `KEYS`."""
    (key := folder / "key").touch(0o600)
    key.write_bytes(command(version, "keygen"))
    (keyring := folder / "keyring").touch(0o600)
    keyring.write_text(json.dumps([gossip.encode_key(KEYS[0])]))
    async with gossip.Node("a", bind="127.0.0.1:0", keyring_file=keyring) as node:
        for each in KEYS[1:]:
            await node.keys.install(each)
        await node.keys.use(KEYS[1])


def serf_node(version, name, **settings):
    address = f"{host(version, 1 + 'abc'.index(name))}:7946"
    return gossip.Node(name, bind=address, **settings)


async def write_snapshot(folder, version):
    """Of a node that knows `b`, has seen `c` leave, and has got some user events."""
    settings = {"snapshot_path": folder / "snapshot", "rejoin_after_leave": True}
    async with serf_node(version, "b") as b, serf_node(version, "a", **settings) as a:
        await a.join(str(b.address))
        async with serf_node(version, "c") as c:
            await c.join(str(a.address))
        await until(lambda: a.member("c").status is gossip.Status.LEFT, SECONDS_MAX)
        for number in range(EVENTS):
            a.send_event(f"event-{number}", b"")


async def write_scenario(folder, version):
    """The example that the release gave its users, and what it meant to that release."""
    text = scenario.__doc__.partition("\n\n")[2]
    loaded = scenario.load(text)
    scenario.run(loaded, 1)
    (folder / "scenario.toml").write_text(text)
    (folder / "meaning.json").write_text(json.dumps(dataclasses.asdict(loaded)))


def state_node(name, path):
    return gossip.Node(name, bind="127.0.0.1:0", state=True, state_path=path)


async def write_state(folder, version):
    """`outdated.db` is the file of a member that has missed the deletion of a record."""
    async with state_node("a", folder / "shared.db") as node:
        for key, value in {**records_of(version), "deleted": b"x"}.items():
            node.state.shared[key] = value
    shutil.copy(folder / "shared.db", folder / "outdated.db")
    async with state_node("a", folder / "shared.db") as node:
        del node.state.shared["deleted"]


@asynccontextmanager
async def raft_groups(folder, version):
    """Yields the groups of three voters. They stop together, so that all stay voters."""
    from gossip.consensus import Group

    addresses = [f"{host(version, number)}:7946" for number in (11, 12, 13)]
    async with AsyncExitStack() as stack:
        groups = []
        for number, address in enumerate(addresses):
            name = f"ctl-{number}"
            node = gossip.Node(name, bind=address, seeds=addresses[:number], key=KEYS[0])
            await stack.enter_async_context(node)
            groups.append(Group(node, directory=folder / name, expect=3))
        for group in groups:
            await stack.enter_async_context(group)
        yield groups


async def write_raft(folder, version):
    """Some keys are in Raft's snapshot, and others only in its log."""
    versions = {}
    async with raft_groups(folder, version) as groups:
        group = groups[0]
        for place in "snapshot", "log":
            for key, value in RAFT_KEYS.items():
                if key.startswith(place):
                    versions[key] = await group.map.set(key, value, timeout=SECONDS_MAX)
            await group.map.set(f"{place}/deleted", b"x")
            await group.map.delete(f"{place}/deleted")
            await group.once(place, group.map.list)
            async with group.lead("billing") as lead:
                fence = lead.fence
            for each in groups:
                await each.map.list()
                if place == "snapshot":
                    call = getattr(each._engine, "call", None) or each._engine.ask
                    await call("snapshot", None)
    assert len([*folder.glob("*/snapshots/*/state.bin")]) == 3
    (folder / "facts.json").write_text(json.dumps({"versions": versions, "fence": fence}))


async def fill_store(store, version):
    """Returns the last slot of the shop's job."""
    if has(version, "diary"):
        await diary.fill(store)
    if has(version, "ledger"):
        await ledger.fill(store)
    return await shop.fill(store)


async def write_store(folder, version):
    (folder / "last_slot").write_text(str(await fill_store(folder / "store", version)))
    if has(version, "backup"):
        command(version, "store", "backup", "--store", folder / "store", folder / "backup")


async def main(version, place, database):
    writers = {"keys": write_keys, "snapshot": write_snapshot, "scenario": write_scenario}
    later = {"state": write_state, "raft": write_raft, "store": write_store}
    writers |= {name: write for name, write in later.items() if has(version, name)}
    for name, write in writers.items():
        (folder := Path(place, name)).mkdir()
        await write(folder, version)
    if has(version, "store"):
        (folder := Path(place, "postgres")).mkdir()
        (folder / "last_slot").write_text(str(await fill_store(database, version)))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
