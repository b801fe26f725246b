"""Whether a node knows enough of its pool to say that there is no such service."""

from __future__ import annotations

import asyncio
import logging
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import gossip
from gossip._io.addresses import is_here
from gossip._io.resolve import lookup
from gossip._serf.snapshot import replay
from gossip.members import DEFAULT_PORT, split_seed

ALONE = 30.0
"""Seconds after which a node whom nobody has answered speaks for itself, so that a new pool can
start."""

LOST = 300.0
"""The same for one that remembers other members: rather its own network has failed."""

NO_ADDRESS = {socket.EAI_NONAME, getattr(socket, "EAI_NODATA", socket.EAI_NONAME)}
"""What a resolver says when the name servers have answered that there is none."""

WAIT_SECONDS, LOOK_SECONDS = 2.0, 0.01

_log = logging.getLogger("gossip")


class Readiness:
    """Calling it says whether the node has heard from its pool. It stays ready.

    Load balancers that are told "there is none" drop every instance, so a node that has just
    started must not say it; nor one that its pool does not let in.
    """

    def __init__(self, node: gossip.Node, clock: Callable[[], float] | None = None) -> None:
        self._node = node
        self._clock = clock = clock or time.monotonic  # which a simulated world replaces
        self._remembers = _remembers_others(node)
        self._patience = LOST if self._remembers else ALONE
        self._alone_at = clock() + self._patience
        self._ready = self._is_first = False

    def __call__(self) -> bool:
        if not self._ready:
            self._ready = self._has_heard()
        return self._ready

    async def wait(self) -> None:
        """Waits until a node that has joined has what the others have, but not for long. One that
        has not joined finds out whether there can be others."""
        with suppress(TimeoutError):
            async with asyncio.timeout(WAIT_SECONDS):
                self._is_first = not self._node.joined and await _is_first(self._node)
                while self._node.joined and not self():
                    await asyncio.sleep(LOOK_SECONDS)

    def _has_heard(self) -> bool:
        if self._node.joined:
            return self._node.state.ready
        if not self._node.config.seeds and not self._remembers:
            return True
        if any(problem.code in ("key", "label") for problem in self._node.problems()):
            return False  # there is a pool, and it cannot see it
        if self._is_first:
            return True
        if self._clock() < self._alone_at:
            return False
        text = "no member has answered for %.0f s: answering for services without the other members"
        _log.warning(text, self._patience)
        return True


async def _is_first(node: gossip.Node) -> bool:
    """Whether a name server answers that the seeds are nobody but this node. So it is for the first
    pod of a StatefulSet, and Kubernetes starts the next one only when this one is ready."""
    by_name = False
    for seed in node.config.seeds:
        _, host, port = split_seed(seed)
        try:
            found = await lookup(host)
        except (OSError, UnicodeError) as error:
            if getattr(error, "errno", None) not in NO_ADDRESS:  # perhaps nobody answered
                return False
            found = []
        port = port or node.config.bind_address.port or DEFAULT_PORT
        if found and not (port == node.address.port and all(map(is_here, found))):
            return False
        by_name = by_name or found != [host]
    return by_name


def _remembers_others(node: gossip.Node) -> bool:
    """Whether its snapshot has other members: it calls them, as if they were seeds."""
    config = node.config
    if config.snapshot_path is None:
        return False
    try:
        data = Path(config.snapshot_path).expanduser().read_bytes()
    except OSError:
        return False
    before = replay(data, rejoin_after_leave=config.rejoin_after_leave)
    return not before.alive.keys() <= {node.name}
