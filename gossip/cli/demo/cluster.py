"""The nodes of `gossip demo`. Each keeps its own member list, built from its events.

This module knows nothing about the demo's steps, and prints nothing. Its waits have no timeout,
because each step sets a deadline around them.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence

import gossip
from gossip._io.tasks import spawn

EventCallback = Callable[["DemoNode", gossip.Event], None]


class DemoNode:
    """A node, used through the public API, and the members that its events reported.

    address: "" until it is started. condition: "up", "killed" or "left", set by the demo.
    """

    def __init__(self, config: gossip.NodeConfig, on_event: EventCallback) -> None:
        self.node = gossip.Node.from_config(config)
        self.name = self.node.name
        self.address = ""
        self.condition = "up"
        self.members: dict[str, gossip.Member] = {}
        self.user_events: list[gossip.UserEvent] = []
        self.stats: gossip.Stats | None = None
        self._on_event = on_event
        self._changed = asyncio.Event()
        self._reader: asyncio.Task[None] | None = None

    async def start(self) -> None:
        await self.node.start()
        self.address = str(self.node.address)
        self._reader = spawn(self._read(self.node.events()))

    async def stop(self, condition: str) -> None:
        """Closes the node. For a graceful leave, the caller calls `leave` first."""
        self.condition = condition
        self.stats = self.node.stats()
        await self.node.close()
        await self.finish()

    async def finish(self) -> None:
        """Closes the node and waits for its reader. Safe to call in any state."""
        await self.node.close()
        if self._reader is not None:
            await self._reader

    async def _read(self, events: gossip.Subscription[gossip.Event]) -> None:
        async for event in events:
            self._apply(event)
            self._on_event(self, event)
            self._changed.set()

    def _apply(self, event: gossip.Event) -> None:
        match event:
            case gossip.MembersSnapshot(members):
                self.members = {member.name: member for member in members}
            case gossip.UserEvent():
                self.user_events.append(event)
            case gossip.QueryReceived():
                event.respond(self.address.encode())
            case gossip.NameConflict() | gossip.PingCompleted():
                pass
            case _:
                member = getattr(event, "member", None)
                if isinstance(member, gossip.Member):
                    self.members[member.name] = member

    def status_of(self, name: str) -> gossip.Status | None:
        """Returns the status of a member as this node sees it."""
        member = self.members.get(name)
        return None if member is None else member.status

    async def until(self, condition_met: Callable[[DemoNode], bool]) -> None:
        while not condition_met(self):
            self._changed.clear()
            await self._changed.wait()


class Cluster:
    """All nodes of the demo, each at a free port of 127.0.0.1."""

    def __init__(self, count: int, on_event: EventCallback) -> None:
        digits = len(str(count))
        self.all = [
            DemoNode(
                gossip.NodeConfig.lan(
                    name=f"node-{index + 1:0{digits}}",
                    bind="127.0.0.1:0",
                    plaintext=True,
                    store="",
                    seed_wait=0,
                    cidrs_allowed=(),
                ),
                on_event,
            )
            for index in range(count)
        ]

    def up(self, *, without: DemoNode | None = None) -> list[DemoNode]:
        return [each for each in self.all if each.condition == "up" and each is not without]

    async def start(self) -> None:
        for each in self.all:
            await each.start()

    async def close(self) -> None:
        await asyncio.gather(*(each.finish() for each in self.all))

    def stats(self) -> list[gossip.Stats]:
        """Returns the stats of every node; for a stopped node, its final stats."""
        return [each.stats or each.node.stats() for each in self.all]


async def wait_for_all(
    nodes: Sequence[DemoNode],
    condition_met: Callable[[DemoNode], bool],
    *,
    retry_after: float,
    retry: Callable[[list[DemoNode]], Awaitable[None]],
) -> None:
    """Waits, without a timeout, until every node meets the condition.

    Gossip is random and occasionally misses a node, so every `retry_after` seconds the nodes that
    still lag are passed to `retry`.
    """
    while True:
        waits = [
            asyncio.ensure_future(each.until(condition_met))
            for each in lagging(nodes, condition_met)
        ]
        if not waits:
            return
        try:
            _, late = await asyncio.wait(waits, timeout=retry_after)
        finally:
            for wait in waits:
                wait.cancel()
        if late:
            await retry(lagging(nodes, condition_met))


def lagging(nodes: Iterable[DemoNode], condition_met: Callable[[DemoNode], bool]) -> list[DemoNode]:
    return [each for each in nodes if not condition_met(each)]


def names(nodes: Sequence[DemoNode], most: int = 5) -> str:
    """Lists the first `most` names, and counts the rest."""
    listed = ", ".join(each.name for each in nodes[:most])
    return listed + (f" and {len(nodes) - most} more" if len(nodes) > most else "")
