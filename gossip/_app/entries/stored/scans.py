"""Finds the keys and versions of the rows that this member owns.

That takes a scan of the whole space, and after a crash all members need one. So they ask one of
them, whose `Scanner` scans for all. If that member fails or stalls, they ask the next one, and in
the end each member scans by itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Iterator
from contextlib import aclosing, contextmanager, suppress

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.stored.scanner import Page, Scanner
from gossip._app.feature import Feature
from gossip._app.messages import Peer
from gossip._app.ownership.view import Servers, seed_of
from gossip._io.timeouts import wait_at_most
from gossip._store.limits import (
    SCAN_ALONE_MEMBERS,
    SCAN_ATTEMPTS,
    SCAN_FETCH_RATE,
    SCAN_SECONDS_PER_OWNER,
    SCAN_STALL_SECONDS,
)
from gossip._store.rows import Row
from gossip._store.store import Store
from gossip.errors import RequestError, TimeoutExpired, WrongTypeError


class SharedScans(Feature[None]):
    """The messages about scans, for all stored dicts of an app. Add it to a feature's `parts`.

    Args:
        has_space: whether a dict of this member has its rows in a space.
    """

    kind = "function.scan"

    def __init__(self, app: AppContext, store: Store, has_space: Callable[[str], bool]) -> None:
        super().__init__(app, {})
        self.store = store
        self._has_space = has_space
        self._scanners: dict[str, Scanner] = {}
        self.begin = app.message("function.scan", self._on_begin)
        self.fetch = app.message("function.scan.fetch", self._on_fetch)
        self.cancel = app.message("function.scan.cancel", self._on_cancel)

    def on_close(self, peer: Peer, orderly: bool) -> None:
        for scanner in self._scanners.values():
            scanner.remove(peer)

    def _on_begin(self, peer: Peer, store: str, space: str, owners: list[int]) -> None:
        if not owners or min(owners) < 0 or max(owners) >= 1 << 64:
            raise WrongTypeError("the owners of a scan are no seeds")
        if store != self.store.id or not self._has_space(space):
            return  # the peer learns that from its fetch
        if space not in self._scanners:
            self._scanners[space] = Scanner(self.app, self.store, space)
        self._scanners[space].add(peer, owners)

    def _on_fetch(self, peer: Peer, space: str, start_within: float) -> Page | None:
        scanner = self._scanners.get(space)
        return None if scanner is None else scanner.fetch(peer, start_within)

    def _on_cancel(self, peer: Peer, space: str) -> None:
        if space in self._scanners:
            self._scanners[space].remove(peer)


class Scans:
    """The scans that one dict needs. Run one at a time."""

    def __init__(self, shared: SharedScans, owners: Callable[[], Servers]) -> None:
        self._shared = shared
        self._app = shared.app
        self._owners = owners
        self._timeouts_of_calls: list[float] = []
        self._changed = asyncio.Event()  # a fetch has ended, or a call has shortened the timeout

    @contextmanager
    def awaited(self, timeout: float) -> Iterator[None]:
        """Marks a block in which a call waits. Meanwhile this member scans by itself if a shared
        scan stalls for `timeout` seconds, or at once if that is 0."""
        if timeout < self._timeout():
            self._changed.set()
        self._timeouts_of_calls.append(timeout)
        try:
            yield
        finally:
            self._timeouts_of_calls.remove(timeout)

    def _timeout(self) -> float:
        return min([self._stall_seconds(), *self._timeouts_of_calls])

    def _stall_seconds(self) -> float:
        return max(SCAN_STALL_SECONDS, len(self._owners().names) * SCAN_SECONDS_PER_OWNER)

    async def pages(self, space: str) -> AsyncGenerator[list[Row], None]:
        """Yields the rows of this member, without values. Rows of other members, and repeats, may
        be among them. Raises StoreError."""
        failed: list[Peer] = []
        while (peer := self._choose_scanner(space, failed)) is not None:
            with suppress(RequestError, TimeoutExpired):
                async with aclosing(self._pages_from(peer, space)) as pages:
                    async for page in pages:
                        yield page
                return
            failed.append(peer)
        async for page in self._shared.store.scan(space, values=False):
            yield page

    def _choose_scanner(self, space: str, failed: list[Peer]) -> Peer | None:
        """The member that ranks first for the space, or None if this member should scan alone."""
        app = self._app
        owners = self._owners()
        if len(owners.names) <= SCAN_ALONE_MEMBERS or app.local.name not in owners.names:
            return None
        attempts = 1 if self._timeouts_of_calls else SCAN_ATTEMPTS
        if len(failed) >= attempts or self._timeout() <= 0:
            return None
        for name in owners.ranking(space.encode()):
            peer = app.local if name == app.local.name else self._shared.peers.get(name)
            if peer is not None and peer not in failed and name not in app.silent:
                return peer
        return None

    async def _pages_from(self, peer: Peer, space: str) -> AsyncGenerator[list[Row], None]:
        """Raises RequestError or TimeoutExpired if the peer's scan fails or stalls."""
        shared = self._shared
        now = self._app.loop.time
        owners = self._owners().names
        shared.begin.send(peer, shared.store.id, space, [*map(seed_of, owners)])
        pause = max(limits.REFUSED_SECONDS, len(owners) / SCAN_FETCH_RATE)
        longest_pause = max(limits.RECHECK_SECONDS, pause)
        progress_at = now()
        try:
            previous = await self._fetch(peer, space, progress_at)
            page = previous
            while True:
                if page.rows or page.progress != previous.progress:
                    yield [Row(key, version) for key, version in page.rows]
                    progress_at = now()
                if page.is_last:
                    return
                self._check_stall(peer, progress_at)
                if len(page.rows) < limits.NAMED_KEYS:
                    await self._wait(min(pause, self._timeout() / 4))
                    pause = min(2 * pause, longest_pause)
                previous = page
                page = await self._fetch(peer, space, progress_at)
        except BaseException:
            if not self._app.closed:
                shared.cancel.send(peer, space)
            raise

    async def _fetch(self, peer: Peer, space: str, progress_at: float) -> Page:
        async def request() -> Page | None:
            start_within = min(self._timeout(), SCAN_STALL_SECONDS) / 4
            with suppress(RequestError, TimeoutExpired):
                return await self._shared.fetch.request(
                    peer, self._stall_seconds(), space, start_within
                )
            return None

        task = self._app.spawn(request())
        task.add_done_callback(lambda _: self._changed.set())
        try:
            await asyncio.wait([task], timeout=limits.REFUSED_SECONDS)
            while not task.done():
                self._check_stall(peer, progress_at)
                seconds_left = progress_at + self._timeout() - self._app.loop.time()
                await self._wait(max(limits.REFUSED_SECONDS, seconds_left))
        finally:
            task.cancel()
        if (page := task.result()) is None:
            raise RequestError(f"{peer.name} could not scan {space}")
        return page

    async def _wait(self, seconds: float) -> None:
        self._changed.clear()
        await wait_at_most(seconds, self._changed.wait())

    def _check_stall(self, peer: Peer, progress_at: float) -> None:
        if self._app.loop.time() >= progress_at + self._timeout():
            raise TimeoutExpired(f"the scan of {peer.name} has stalled")
