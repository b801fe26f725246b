"""Members found a group, come, go for good, and come back."""

from __future__ import annotations

import asyncio
import logging
import random
import socket
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.interop.engine.bare import Server
from tests.interop.engine.pool import WITHIN, pool
from tests.support.waiting import fault_lasts, until


async def founded_once(seeds: range) -> dict[str, float]:
    """Four servers for a group of three, started in any order, while anybody sees anybody or not:
    there is one group, and never was another."""
    begun = time.monotonic()
    for seed in seeds:
        await found(random.Random(seed), f"seed {seed}")
    return {
        "seeds": len(seeds),
        "with more than one group": 0,
        "each took, s": (time.monotonic() - begun) / len(seeds),
    }


async def found(chance: random.Random, name: str) -> None:
    with tempfile.TemporaryDirectory() as folder, socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))  # it does not listen
        servers = [Server(f"ctl-{n}", Path(folder)) for n in range(4)]
        running: list[Server] = []
        try:
            for newcomer in chance.sample(servers, 4):
                await newcomer.engine.start()
                running.append(newcomer)
                await cut(running, chance, nobody.getsockname()[1])
                await fault_lasts(chance.uniform(0, 0.6))
            for _ in range(chance.randrange(4)):
                await cut(running, chance, nobody.getsockname()[1])
                await fault_lasts(chance.uniform(0, 0.6))

            async def three_have_a_group() -> bool:
                await cut(running, None, 0)  # gossip tells of a group when there is one
                return sum(bool(server.group) for server in servers) >= 3

            await until(three_have_a_group, WITHIN, every=0.1)
            groups = {said["group"] for server in servers for said in server.told} - {""}
            assert len(groups) == 1, f"{name}: {groups}"
        finally:
            await asyncio.gather(*(server.engine.close() for server in running))


async def cut(servers: list[Server], chance: random.Random | None, nobody: int) -> None:
    """Each sees each other one, or in vain; without chance all do."""
    for one in servers:
        others = (other for other in servers if other is not one)
        await one.see([o.peer(nobody if chance and chance.random() < 0.4 else 0) for o in others])


async def voter_replaced() -> dict[str, float]:
    """Without a spare no voter is removed; with one, there are never fewer than before."""
    async with pool(3, replace_after=2.0) as ctl:
        first = ctl.members["ctl-1"]
        await first.call("set", key="kept", value="it")
        before = await first.status(lambda s: len(s["voters"]) == 3)
        ctl.members["ctl-3"].kill()
        await first.saw("failed", WITHIN, name="ctl-3")
        await fault_lasts(4.0)  # twice the time after which a spare would replace it
        began, spare = time.monotonic(), await ctl.start(4, replace_after=2.0)
        assert (await spare.call("get", key="kept"))[0] == "it"
        status = await spare.status(lambda s: s["voters"] == ["ctl-1", "ctl-2", "ctl-4"])
        replaced = time.monotonic() - began
        assert status["group"] == before["group"]
        told = [e for m in (first, ctl.members["ctl-2"]) for e in m.events if e.kind == "status"]
        fewest = min(len(event["voters"]) for event in told if event["voters"])
        assert fewest == 3
        ctl.members["ctl-2"].kill()
        assert await spare.call("set", key="more", value="it")
    return {"fewest voters": fewest, "replaced after the start of a spare, s": replaced}


async def back_elsewhere() -> dict[str, float]:
    """A member is who its folder says, at any address."""
    async with pool(3) as ctl:
        await ctl.members["ctl-1"].call("set", key="kept", value="it")
        await ctl.members["ctl-3"].crash()
        await ctl.members["ctl-3"].ended(WITHIN)
        await ctl.members["ctl-1"].call("set", key="missed", value="it")
        back = await ctl.start(3, host=33)
        began = time.monotonic()
        await ctl.members["ctl-2"].crash()  # from here on its vote is needed
        assert await back.call("set", key="more", value="it")
        in_sync = time.monotonic() - began
        assert await back.call("list") == dict.fromkeys(("kept", "missed", "more"), "it")
    return {"it voted again after, s": in_sync}


async def back_without_folder() -> dict[str, float]:
    """The same name with an empty folder is a new member, which replaces the old one."""
    async with pool(3, replace_after=2.0) as ctl:
        first = ctl.members["ctl-1"]
        await first.call("set", key="kept", value="it")
        old = await ctl.members["ctl-3"].call("server")
        await ctl.members["ctl-3"].crash()
        await ctl.members["ctl-3"].ended(WITHIN)
        began = time.monotonic()
        back = await ctl.start(3, directory=ctl.folder / "empty", replace_after=2.0)
        assert await back.call("server") != old
        # Until the new one votes, it says that it is a spare.
        await back.status(lambda s: s["voters"] == ["ctl-1", "ctl-2", "ctl-3"] and not s["missing"])
        replaced = time.monotonic() - began
        await ctl.members["ctl-2"].crash()
        assert await first.call("set", key="more", value="it")
    return {"the old one was gone after, s": replaced}


@contextmanager
def warnings() -> Iterator[list[str]]:
    """What `gossip.consensus` warns of."""
    texts: list[str] = []

    class Heard(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            texts.append(record.getMessage())

    log, heard = logging.getLogger("gossip.consensus"), Heard(logging.WARNING)
    log.addHandler(heard)
    try:
        yield texts
    finally:
        log.removeHandler(heard)


async def strangers() -> dict[str, float]:
    """Engines without a key or with another one get no answer, and the log names them."""
    for keys in ((), (b"\1" * 32,)):
        with tempfile.TemporaryDirectory() as folder, warnings() as told:
            own = Server("own", Path(folder), 2)
            stranger = Server("a-stranger", Path(folder), 2, keys)  # by name it is to found
            try:
                for server in (own, stranger):
                    await server.engine.start()
                await own.see([stranger.peer()])
                await stranger.see([own.peer()])
                said = await stranger.until(lambda s: "own does not answer" in s["missing"])
                assert not said["group"]
                async with asyncio.timeout(WITHIN):
                    named = 'own: refused a connection from="a-stranger at 127.0.0.1"'
                    while not any(text.startswith(named) for text in told):
                        await asyncio.sleep(0)
            finally:
                await asyncio.gather(*(server.engine.close() for server in (own, stranger)))
    return {"strangers that got an answer": 0}
