"""Answers whether a node has the data of its pool.

| state      | the node                 | lookups             | call without a rule | as a gateway |
|------------|--------------------------|---------------------|---------------------|--------------|
| STARTING   | still waits for its pool | fail                | refused             | declines     |
| NOT_SYNCED | never had the data       | HTTP fails if empty | refused             | declines     |
| CUT_OFF    | reaches no other machine | use its last data   | the default         | declines     |
| CURRENT    | is in its pool           | use its data        | the default         | answers      |

A node can be NOT_SYNCED only if all its seeds are certainly on other machines. Any other node may
be the first of a new pool. DNS, `/ready` and `Services.ready` distinguish only STARTING.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

import gossip
from gossip._io.addresses import is_local, is_loopback, local_addresses
from gossip._io.seed_functions import as_list, static_seeds
from gossip._io.seed_resolver import NoRecordsError, Seed, SeedError, lookup, parse_seed, resolve
from gossip._io.tasks import in_background
from gossip._serf.snapshot import replay
from gossip._util.text import printable
from gossip.members import DEFAULT_PORT, SRV_PREFIX

ALONE_SECONDS = 30.0
"""Seconds after which a node that has reached no member is ready, so that a new pool can start."""

LOST_SECONDS = 300.0
"""Replaces `ALONE_SECONDS` if the node's snapshot lists other members. The pool existed before, so
a network failure is more likely than a new pool."""

NO_ADDRESS = {socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME)}
"""`getaddrinfo` errors that mean that the name definitely has no address."""

WAIT_SECONDS, POLL_SECONDS = 2.0, 0.01

SYNC_SECONDS = 0.5
"""The first timeout of an attempt to sync with another machine, and the pause after it."""

RESOLVE_SECONDS = 5.0
"""Interval at which a node that has not synced resolves its seeds."""

SEEDS_SHOWN = 5

NOT_SYNCED_HEADER = "X-Gossip-Not-Synced"
"""Marks an error or a default of `deny` that is due only to NOT_SYNCED, and has the explanation."""

_log = logging.getLogger("gossip")


class PoolData(Enum):
    """The states of the table above."""

    STARTING = auto()
    NOT_SYNCED = auto()
    CUT_OFF = auto()
    CURRENT = auto()


class Readiness:
    """A callable that returns whether the node is past STARTING. Once true, it stays true.

    An empty result makes load balancers drop every instance. So a node must not serve one just
    after starting, or while its pool rejects it.

    Attributes:
        misses_members: returns whether an agent knew other machines before its stop, and none now.
    """

    def __init__(self, node: gossip.Node, clock: Callable[[], float] | None = None) -> None:
        self._node = node
        self._clock = clock = clock or time.monotonic  # looked up here, as simulations patch it
        self._remembers = _remembers_others(node)
        self._timeout = LOST_SECONDS if self._remembers else ALONE_SECONDS
        self._deadline = clock() + self._timeout
        self._ready = self._is_first = False
        self.misses_members: Callable[[], bool] = bool
        self._is_following = self._seeds_are_remote = False
        self._has_resolved = self._has_tried = False

    def __call__(self) -> bool:
        if not self._ready:
            self._ready = self._has_started()
        return self._ready

    async def wait(self) -> None:
        """Waits briefly for the initial sync. If the node has not joined, checks instead whether it
        is the first of its pool."""
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS):
                self._is_first = not self._node.joined and await _is_first(self._node)
                while self._node.joined and not self():
                    await asyncio.sleep(POLL_SECONDS)

    def state(self) -> PoolData:
        if not self():
            return PoolData.STARTING
        if self.is_not_synced():
            return PoolData.NOT_SYNCED
        return PoolData.CUT_OFF if self._is_cut_off() else PoolData.CURRENT

    def is_not_synced(self) -> bool:
        """A quick test for NOT_SYNCED, which can also be true while STARTING. It needs `follow`."""
        return self._seeds_are_remote and not self._node.state._running.has_synced()

    @property
    def seeds_text(self) -> str:
        """The first few seeds, for messages."""
        seeds = static_seeds(self._node._retry_join.seeds)
        return printable(", ".join(seeds[:SEEDS_SHOWN]) + (", ..." if seeds[SEEDS_SHOWN:] else ""))

    @property
    def explanation(self) -> str:
        """Explains NOT_SYNCED, for errors, the log and `gossip doctor`."""
        return (
            f"not synced yet: this machine has never received the pool's data from its seeds "
            f"({self.seeds_text}). If it is the first machine of its pool, list it among its own "
            "seeds, or give it none"
        )

    async def follow(self) -> None:
        """Starts to track NOT_SYNCED, and waits briefly for the first result. A program that only
        looks up services does not call this, and sends nothing for it."""
        node, seeds = self._node, self._node._retry_join.seeds
        if not seeds or any(map(callable, seeds)) or self._is_first or node._driver is None:
            return
        if not (self._is_following or node.state._running.has_synced()):
            self._is_following = self._seeds_are_remote = True
            node._driver.tasks.start(self._follow())
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS):
                while (
                    self.is_not_synced() and self() and not (self._has_resolved and self._has_tried)
                ):
                    await asyncio.sleep(POLL_SECONDS)

    async def _follow(self) -> None:
        node, is_certain = self._node, False
        with suppress(gossip.StateError):  # the node was closed
            async with in_background(self._sync()):
                while not node.state._running.has_synced():
                    are_remote = await _are_seeds_remote(node)
                    if are_remote is False:
                        break
                    # A name server that fails later does not make this node the first of its pool.
                    self._seeds_are_remote = is_certain = is_certain or bool(are_remote)
                    self._has_resolved = True
                    await asyncio.sleep(RESOLVE_SECONDS)
            self._seeds_are_remote = False

    async def _sync(self) -> None:
        from gossip.catalog.first_sync import try_to_sync  # most nodes never need it

        node, seconds, is_logged = self._node, SYNC_SECONDS, False
        with suppress(gossip.StateError):
            while not node.state._running.has_synced():
                if self._seeds_are_remote:
                    await try_to_sync(node, seconds)
                    seconds = min(2 * seconds, node.config.tcp_timeout)
                self._has_tried = True
                await asyncio.sleep(SYNC_SECONDS)
                if not is_logged and self.state() is PoolData.NOT_SYNCED:
                    is_logged = True
                    _log.warning("%s: %s", node.name, self.explanation)

    def _is_cut_off(self) -> bool:
        node, joining = self._node, self._node._retry_join
        if node.isolated or joining.may_miss_pool() or self.misses_members():
            return True
        if not node.joined:
            return self._remembers
        # A node is never `isolated` while a member of its own machine answers.
        host, lost = node.address.host, 0
        for member in node.members():
            if member.address.host != host and member.status != "left":
                if member.status == "alive" and not member.silent:
                    return False
                lost += 1
        return lost > 1  # if the only other member is lost, either of the two may be cut off

    def _has_started(self) -> bool:
        if self._node.joined:
            return self._node.state.ready
        if not self._node.config.seeds and not self._remembers:
            return True
        if any(problem.code in ("key", "label") for problem in self._node.problems()):
            return False  # a pool exists, but this node cannot join it
        if self._is_first:
            return True
        if self._clock() < self._deadline:
            return False
        text = "no member has answered for %.0f s: answering for services without the other members"
        _log.warning(text, self._timeout)
        return True


async def _are_seeds_remote(node: gossip.Node) -> bool | None:
    """Whether all seeds are on other machines; None if that depends on an unresolved name."""
    machines, port = node._retry_join.machines, node.config.bind_address.port or DEFAULT_PORT
    if machines is None or machines.reached_itself:
        return False
    # Not `is_local`: with `ip_nonlocal_bind`, which load balancers set, it accepts any address.
    own = {str(ip) for _, ip in local_addresses()}
    are_resolved = True
    for seed in static_seeds(node._retry_join.seeds):
        try:
            hosts = [each.host for each in await resolve(parse_seed(seed, port))]
        except SeedError:
            are_resolved = False
            continue
        if any(host in own or is_loopback(host) or machines.is_here(host) for host in hosts):
            return False
    return are_resolved or None


async def _is_first(node: gossip.Node) -> bool:
    """Whether DNS shows that the seeds resolve to no node but this one.

    That holds for the first pod of a StatefulSet, which must become ready before Kubernetes starts
    the next one.
    """
    by_name = False
    for seed in as_list(node.config.seeds):
        if callable(seed):
            return False
        _, host, port = parsed = parse_seed(seed, node.config.bind_address.port or DEFAULT_PORT)
        if host.startswith(SRV_PREFIX):
            if not await _lists_no_other(parsed, node):
                return False
            by_name = True
            continue
        try:
            found = await lookup(host)
        except (OSError, UnicodeError) as error:
            if getattr(error, "errno", None) not in NO_ADDRESS:  # the name server may be down
                return False
            found = []
        if found and not (port == node.address.port and all(map(is_local, found))):
            return False
        by_name = by_name or found != [host]
    return by_name


async def _lists_no_other(seed: Seed, node: gossip.Node) -> bool:
    """Whether the seed has no SRV records, or its records list only this node."""
    try:
        return await resolve(seed) == [node.address]
    except SeedError as error:
        return isinstance(error, NoRecordsError)  # otherwise the name server may be down


def _remembers_others(node: gossip.Node) -> bool:
    """Whether the node's snapshot lists other members, which it contacts like seeds."""
    config = node.config
    if config.snapshot_path is None:
        return False
    try:
        data = Path(config.snapshot_path).expanduser().read_bytes()
    except OSError:
        return False
    before = replay(data, rejoin_after_leave=config.rejoin_after_leave)
    return not before.alive.keys() <= {node.name}
