"""Joins through seeds, and reports the outcome for each address."""

from __future__ import annotations

import asyncio
import logging
import math
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Protocol

from gossip._io import bounds
from gossip._io.reporting.misfits import explained, remedy
from gossip._io.resolve import Seed, SeedError, parse_seed, resolve
from gossip._patience import at_most
from gossip.errors import GossipError, JoinError
from gossip.members import Address, encode_name
from gossip.reports import Contact, JoinReport, SeedReport

_log = logging.getLogger("gossip")

Call = Callable[[Address, bytes], Awaitable[bool]]
JoinerParts = tuple[str, int, frozenset[Address], bool, Call]
"""The arguments of a `Joiner`."""

NO_NODE_NAME = "memberlist: node names are required by configuration but one was not provided"


class Pool(Protocol):
    """What a joiner needs to know about the members."""

    def size(self) -> int: ...
    def up_at(self, address: Address) -> bool: ...


class Joiner:
    """Calls seeds.

    Args:
        call: exchanges state with one address, or raises GossipError. Returns whether that was this
            node itself, as behind a port mapping.
        port: the port of a seed without one.
        own: the addresses of this node, which it does not call.
    """

    def __init__(
        self, node: str, port: int, own: frozenset[Address], require_node_names: bool, call: Call
    ) -> None:
        self._node = node
        self._port = port
        self._own = own
        self._require_node_names = require_node_names
        self._call = call
        self._reminded = -math.inf
        self.calls = 0  # calls by `keep_calling` to seeds that were not members
        self.unanswered = False  # whether the node started alone because no seed answered
        self._slots = asyncio.Semaphore(bounds.JOINS_AT_ONCE)

    async def join(self, seeds: Sequence[str], timeout: float | None) -> JoinReport:
        """Calls every address of every seed. Raises JoinError if none answered and at least one
        failed. Calls that are not finished within `timeout` count as failed.
        """
        report = await self.attempt(seeds, timeout)
        if not report.reached and report.failed:
            raise JoinError(report)
        return report

    async def start(
        self, seeds: Sequence[str], interval: float, pool: Pool, *, joined: bool = False
    ) -> asyncio.Task[None] | None:
        """The join at the start of a node: one address that answers is enough.

        Returns a task that calls the other seeds or, if none answered, tries again every `interval`
        seconds. Without an interval this raises JoinError.

        joined: the node has met nodes of its own machine. They may be as new as it is, so it still
        waits for a seed, but only briefly, and it does without one.
        """
        enough = asyncio.Event()
        attempt = asyncio.create_task(self.attempt(seeds, None, enough.set))
        attempt.add_done_callback(lambda _: enough.set())
        try:
            with suppress(TimeoutError):
                async with at_most(bounds.NEIGHBOUR_SECONDS if joined else None):
                    await enough.wait()
        except asyncio.CancelledError:
            attempt.cancel()
            await asyncio.wait([attempt])
            raise
        if joined or not attempt.done():
            return asyncio.create_task(self._finish(attempt, seeds, interval, pool))
        report = attempt.result()
        if report.reached:
            return None
        self.unanswered = bool(report.failed)
        if not interval:
            if report.failed:
                raise JoinError(report)
            return None
        if report.failed:
            text = "%s: no seed answered; it starts alone, and tries them again every %g s:\n%s"
            _log.warning(text, self._node, interval, report)
        return asyncio.create_task(self.keep_trying(seeds, interval, pool))

    async def _finish(
        self, attempt: asyncio.Task[JoinReport], seeds: Sequence[str], interval: float, pool: Pool
    ) -> None:
        """Finishes a join after the first node has answered."""
        report = await attempt
        if report.failed:
            _log.info("%s: joined, but some seeds did not answer:\n%s", self._node, report)
            if interval and not report.reached:
                await self.keep_trying(seeds, interval, pool)

    async def attempt(
        self,
        seeds: Sequence[str],
        timeout: float | None,
        reached: Callable[[], object] = bool,
    ) -> JoinReport:
        """Calls every address of every seed, and never raises. Calls `reached` for each one that
        answers.
        """
        late = f"not done within {timeout:g} s" if timeout is not None else ""
        progress = [_Progress(seed, late, reached) for seed in seeds]
        tasks = [asyncio.ensure_future(self._seed(each)) for each in progress]
        try:
            if tasks:
                with suppress(TimeoutError):
                    async with at_most(timeout):
                        await asyncio.wait(tasks)
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)
        return JoinReport(tuple(each.report() for each in progress))

    async def keep_trying(self, seeds: Sequence[str], interval: float, pool: Pool) -> None:
        """Tries until a seed answers, and resolves the names again each time. While the node is
        alone, the log says so now and then.
        """
        loop = asyncio.get_running_loop()
        began = told = loop.time()
        while True:
            await asyncio.sleep(interval)
            report = await self.attempt(seeds, None)
            if report.reached:
                _log.info("%s: joined through its seeds:\n%s", self._node, report)
                return
            now = loop.time()
            if report.failed and pool.size() == 1 and now - told >= bounds.REMINDER_SECONDS:
                told = now
                text = "%s: no seed has answered for %.0f s:\n%s"
                _log.warning(text, self._node, now - began, report)
            _log.debug("%s: no seed has answered yet:\n%s", self._node, report)

    async def keep_calling(
        self, seeds: Sequence[str], interval: float, heal_time: float, pool: Pool
    ) -> None:
        """Calls seeds that are not members, one at a time. So pools that formed separately at the
        start become one, and failed members are found at new addresses.

        Every `interval` (jitter 50 %) the node decides at random whether it is its turn: all nodes
        of a pool together make about as many calls as there are seeds. Names are resolved again
        each time. An address where no member has been for `heal_time` is not called any more.
        """
        loop = asyncio.get_running_loop()
        missing: dict[Address, float] = {}
        while True:
            await asyncio.sleep(interval * random.uniform(0.5, 1.5))
            if random.random() * pool.size() >= len(seeds):
                continue
            absent = await self._absent(seeds, pool)
            now = loop.time()
            missing = {address: missing.get(address, now) for address in absent}
            due = [address for address in absent if now - missing[address] <= heal_time]
            if not due:
                continue
            address = random.choice(due)
            if await self.call_again(address, absent[address]):
                missing.clear()
                _log.info("%s: joined again through the seed at %s", self._node, address)

    async def _absent(self, seeds: Sequence[str], pool: Pool) -> dict[Address, str]:
        """The addresses of seeds where no member is up, with the expected names."""
        absent: dict[Address, str] = {}
        for text in seeds:
            try:
                seed = parse_seed(text, self._port)
                addresses = await resolve(seed)
            except SeedError as error:
                _log.debug("%s: %s", self._node, error)
                continue
            for address in addresses:
                unnamed = self._require_node_names and not seed.node_name
                if address not in self._own and not unnamed and not pool.up_at(address):
                    absent[address] = seed.node_name
        return absent

    async def call_again(self, address: Address, node_name: str = "") -> bool:
        """Whether another node answered at this address, where no member was up."""
        self.calls += 1
        try:
            if await self._call(address, encode_name(node_name)):
                return False  # itself, through a port mapping
        except GossipError as error:
            self._still_away(address, str(error))
            return False
        return True

    def _still_away(self, address: Address, error: str) -> None:
        """Logs why a seed did not answer: as a warning now and then, if a retry cannot help."""
        now, level = asyncio.get_running_loop().time(), logging.DEBUG
        if remedy(error) is not None and now - self._reminded >= bounds.REMINDER_SECONDS:
            self._reminded, level = now, logging.WARNING
        text = "%s: the seed at %s is still away: %s"
        _log.log(level, text, self._node, address, explained(error))

    async def _seed(self, progress: _Progress) -> None:
        try:
            seed = parse_seed(progress.seed, self._port)
            addresses = await resolve(seed)
        except SeedError as error:
            progress.error = str(error)
            return
        progress.addresses = addresses
        await asyncio.gather(*(self._address_of(seed, each, progress) for each in addresses))

    async def _address_of(self, seed: Seed, address: Address, progress: _Progress) -> None:
        if address in self._own:
            progress.done[address] = Contact(address, itself=True)
            return
        if self._require_node_names and not seed.node_name:
            progress.done[address] = Contact(address, NO_NODE_NAME)
            return
        try:
            async with self._slots:
                itself = await self._call(address, encode_name(seed.node_name))
        except GossipError as error:
            progress.done[address] = Contact(address, explained(str(error)))
        else:
            progress.done[address] = Contact(address, itself=itself)
            if not itself:
                progress.reached()


class _Progress:
    """What is known about one seed so far."""

    def __init__(self, seed: str, late: str, reached: Callable[[], object]) -> None:
        self.seed = seed
        self.reached = reached
        self.addresses: list[Address] | None = None
        self.done: dict[Address, Contact] = {}
        self.error: str | None = None
        self._late = late

    def report(self) -> SeedReport:
        if self.error is None and self.addresses is None:
            return SeedReport(self.seed, error=self._late)
        contacts = (
            self.done.get(address) or Contact(address, self._late)
            for address in self.addresses or ()
        )
        return SeedReport(self.seed, tuple(contacts), self.error)
