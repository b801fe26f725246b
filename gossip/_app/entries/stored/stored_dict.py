"""One `handover` dict whose entries are in the store: the gate of its calls, and its work in the
background."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.expiry import sweep_pause
from gossip._app.entries.group import Group
from gossip._app.entries.stored import roles
from gossip._app.entries.stored.cache import Cache
from gossip._app.entries.stored.loader import Loader
from gossip._app.entries.stored.spaces import Spaces
from gossip._app.entries.stored.storeless import Storeless
from gossip._app.metrics import Metrics
from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.view import Servers
from gossip._store.rows import StoreError
from gossip._store.store import Store
from gossip.errors import RequestError, UnavailableError


class StoredDict:
    """The `Gate` of a group. What the dict has at the start are its *defaults*.

    Args:
        give_up: passes some keys on to their owners.

    Attributes:
        stores: the ID of the store of each member with this dict, or an empty text.
        last_owners: the owners when this member last was one. None once it has released all keys.
        released: the keys that it has released singly since then.
    """

    def __init__(
        self,
        app: AppContext,
        store: Store,
        spaces: Spaces,
        group: Group,
        ownership: Ownership,
        give_up: Callable[[StoredDict, list[bytes]], Coroutine[None, None, object]],
    ) -> None:
        self._app, self.group, self._ownership = app, group, ownership
        self.name = group.names[0]
        self.cache = Cache(
            app,
            store,
            group.entries,
            group.expire_after,
            partial(spaces.of, self.name),
            lambda: ownership.view.id,
            self.is_mine,
            lambda key: self.loader.add_dropped(key),
        )
        self.loader: Loader = Loader(app, self.cache, ownership, self.is_mine)
        self.storeless = Storeless(self.cache)
        self.stores: dict[str, str] = {}
        self.last_owners: Servers | None = None
        self.released: set[bytes] = set()
        self._other_store: str | None = None
        self._give_up = give_up
        self._defaults = sorted(self.cache.defaults)  # until they are settled
        self._calls_without_key = 0
        app.spawn(self._keep_loaded())
        if group.expire_after:
            app.spawn(self._keep_expiring(group.expire_after))

    def owner(self, key: bytes) -> str | None:
        return self._ownership.view.servers(self.name).owner(key)

    def is_mine(self, key: bytes) -> bool:
        return self._ownership.view.servers(self.name).owner(key) == self._app.local.name

    def on_view(self) -> None:
        view, own = self._ownership.view, self.cache.store.id
        self.stores = roles.store_ids(view, self.group.names)
        others = (name for name, id in self.stores.items() if id not in ("", own))
        self._other_store = next((n for n in others if view.roles[n].phase == "active"), None)
        storeless = (name for name, id in self.stores.items() if not id)
        self.cache.has_met_storeless |= any(view.roles[n].phase != "starting" for n in storeless)
        if self._app.local.name in (owners := view.servers(self.name)).names:
            self.last_owners, self.released = owners, set()
        self.loader.on_view(self.stores)

    def is_unreleased(self, key: bytes) -> bool:
        """Whether this member has owned the key last, and the next owner still waits for it."""
        was_mine = self.last_owners and self.last_owners.owner(key) == self._app.local.name
        return bool(was_mine) and key not in self.released

    def stays_in_store(self, key: bytes) -> bool:
        """Whether the owner of the key has a store."""
        return bool(self.stores.get(self.owner(key) or ""))

    async def finish_transfers(self) -> None:
        """Ends what members without a store have left half done, before keys are given up."""
        await self.storeless.wait_for_arrivals()
        if self.cache.unsent:
            self.reload(await self.storeless.take_back(self.stays_in_store))

    def stats(self) -> Metrics:
        cache = self.cache
        stats = {"entries_conflicts_total": cache.conflicts, "scans_total": self.loader.scans}
        return stats | ({"entries_expired_total": cache.expired} if self.group.expire_after else {})

    # Calls.

    async def run(
        self, key: bytes | None, nested: bool, start_by: float, call: Callable[[], Awaitable[bytes]]
    ) -> bytes:
        """See `Gate`."""
        if self._other_store is not None:
            raise UnavailableError(f"has another store than {self._other_store}")
        if key is None:
            return await self._run_with_all(start_by, call)
        try:
            turn = await self.cache.enter(key, start_by, nested)
        except (StoreError, TimeoutError) as error:
            raise _not_loaded("the entry", error) from None
        try:
            response = await call()
            await self.cache.confirm(turn)
        except StoreError as error:
            raise RequestError(f"could not confirm the entry: {error}") from None
        finally:
            self.cache.leave(turn)
        return response

    async def _run_with_all(self, start_by: float, call: Callable[[], Awaitable[bytes]]) -> bytes:
        try:
            async with asyncio.timeout_at(start_by):
                # One member that hangs must not stop these calls; a scan replaces its release.
                patience = min(1.0, (start_by - self._app.loop.time()) / 2)
                await self._app.until(lambda: not self._ownership.waits, patience)
                await self.loader.load(at_once=True)
        except (StoreError, TimeoutError) as error:
            raise _not_loaded("its entries", error) from None
        self._calls_without_key += 1
        try:
            response = await call()
            changed = await self.save(await self.keys())
        except StoreError as error:
            raise RequestError(f"could not confirm its entries: {error}") from None
        finally:
            self._calls_without_key -= 1
        if of_others := [key for key in changed if not self.is_mine(key)]:
            self._app.spawn(self._give_up(self, of_others))
        return response

    # Changes outside of a call for their key.

    def is_unsaved(self, key: bytes) -> bool:
        """See `Gate`."""
        places = self.cache.known, self.cache.defaults, self.cache.turns, self.group.running
        return not self._calls_without_key and not any(key in each for each in places)

    def is_saved_when_it_leaves(self, key: bytes) -> bool:
        return key not in self.cache.defaults

    def reload(self, keys: Collection[bytes]) -> None:
        """Has these rows read again: in the background, and before the next call."""
        known = self.cache.known
        known.update({key: known[key]._replace(view=None) for key in keys if key in known})
        self.loader.add(keys)

    async def keys(self, wanted: Callable[[bytes], bool] = lambda key: True) -> list[bytes]:
        """The keys that have an entry or a row here. Those of defaults count only once saved."""
        entries = self.group.entries
        return await select(
            [*self.cache.known, *entries.values],
            lambda key: self.is_saved_when_it_leaves(key) and wanted(key),
            entries.key_bytes,
        )

    async def save(self, keys: list[bytes]) -> list[bytes]:
        """Writes the entries that have changed, and returns their keys. Raises StoreError."""
        return await _for_each(keys, self.cache.has_changed, self.cache.save)

    # The background.

    async def _keep_loaded(self) -> None:
        app, cache = self._app, self.cache

        def may_settle() -> bool:
            is_due = bool(self._defaults or cache.marked)
            return is_due and self._ownership.phase == "active" and not self._ownership.waits

        while True:
            await app.until(lambda: self.loader.has_work() or may_settle())
            try:
                await self.loader.load()
                if may_settle() and not self.loader.has_work():
                    await self._settle()
            except StoreError:  # the store reports it
                await asyncio.sleep(limits.STORE_RETRY_SECONDS)
            await asyncio.sleep(limits.REFUSED_SECONDS)

    async def _settle(self) -> None:
        """No entry of a member without a store can still arrive, and lose to the rows written
        here. So marked rows are used again or deleted, and defaults get a row."""
        cache, defaults = self.cache, self._defaults
        await _for_each(sorted(cache.marked), self.is_mine, cache.save)
        await self.save([*filter(self.stays_in_store, defaults)])
        self._defaults, cache.defaults = [], set()
        await self._give_up(self, [key for key in defaults if not self.is_mine(key)])

    async def _keep_expiring(self, seconds: float) -> None:
        def is_due(key: bytes) -> bool:
            return self.cache.is_due(key) and self._ownership.owns(self.name, key)

        while True:
            await asyncio.sleep(sweep_pause(seconds, len(self.cache.known)))
            with suppress(StoreError):
                await _for_each([*self.cache.known], is_due, self.cache.expire)


async def select(
    keys: list[Any],
    wanted: Callable[[bytes], bool],
    to_bytes: Callable[[Any], bytes | None] = bytes,
) -> list[bytes]:
    """Filters in slices, and leaves out repeats."""
    found: dict[bytes, None] = {}
    for start in range(0, len(keys), size := 10 * limits.LOAD_ROWS):
        for key in map(to_bytes, keys[start : start + size]):
            if key is not None and wanted(key):
                found[key] = None
        await asyncio.sleep(0)
    return [*found]


async def _for_each(
    keys: list[bytes], wanted: Callable[[bytes], bool], work: Callable[[bytes], Awaitable[None]]
) -> list[bytes]:
    """Works in slices, and returns the wanted keys. Raises the first error at the end, or once a
    whole slice has failed."""
    first: BaseException | None = None
    done: list[bytes] = []
    position = 0
    while position < len(keys):
        some, ends = [], time.perf_counter() + 2 * limits.SLICE_SECONDS
        for key in keys[position : position + limits.LOAD_ROWS]:
            position += 1
            some += [key] if wanted(key) else []
            if time.perf_counter() > ends:
                break
        results = await asyncio.gather(*map(work, some), return_exceptions=True)
        done += some
        errors = [each for each in results if each is not None]
        first = first or next(iter(errors), None)
        if len(errors) == len(results) > 1:
            break
        await asyncio.sleep(0)
    if first is not None:
        raise first
    return done


def _not_loaded(what: str, error: Exception) -> UnavailableError:
    return UnavailableError(f"cannot load {what}: {str(error) or 'the store is too slow'}")
