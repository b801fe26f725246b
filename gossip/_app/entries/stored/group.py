"""A `handover` dict whose entries are in the store: its calls, and its work in the background."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries import roles
from gossip._app.entries.expiry import sweep_pause
from gossip._app.entries.group import Group
from gossip._app.entries.stored.cache import RowCache
from gossip._app.entries.stored.loader import RowLoader
from gossip._app.entries.stored.release import Release
from gossip._app.entries.stored.slices import for_each, select
from gossip._app.entries.stored.storeless import Storeless, by_key
from gossip._app.functions.spec import FunctionSpec
from gossip._app.metrics import Metrics
from gossip._app.ownership.feature import Ownership
from gossip._store.rows import StoreError
from gossip.errors import RequestError, UnavailableError

if TYPE_CHECKING:
    from gossip._app.entries.stored.groups import StoredGroups


class StoredGroup(Group):
    """See `Group`. What the dict has at the start are its *defaults*.

    Attributes:
        stores: the ID of the store of each member with this dict, or an empty text.
    """

    def __init__(
        self, app: AppContext, specs: list[FunctionSpec], ownership: Ownership, shared: StoredGroups
    ) -> None:
        super().__init__(app, specs, ownership)
        self.cache = RowCache(
            app,
            shared.store,
            self.entries,
            self.expire_after,
            partial(shared.spaces.of, self.name),
            lambda: ownership.view.id,
            self.is_mine,
            lambda key: self.loader.add_dropped(key),
        )
        self.loader: RowLoader = RowLoader(app, self.cache, ownership, self.is_mine)
        self.storeless = Storeless(self.cache)
        self.stores: dict[str, str] = {}
        self._release, self._view = Release(self, shared), ownership.view
        self._other_store: str | None = None
        self._defaults = sorted(self.cache.defaults)  # until they are settled
        self._calls_without_key = 0
        app.spawn(self._keep_loaded())
        if self.expire_after:
            app.spawn(self._keep_expiring(self.expire_after))

    def on_change(self) -> None:
        if self._view is self.ownership.view:
            return
        self._view = self.ownership.view
        view, own = self.ownership.view, self.cache.store.id
        self.stores = roles.store_ids(view, self.names)
        others = (name for name, id in self.stores.items() if id not in ("", own))
        self._other_store = next((n for n in others if view.roles[n].phase == "active"), None)
        storeless = (name for name, id in self.stores.items() if not id)
        self.cache.has_met_storeless |= any(view.roles[n].phase != "starting" for n in storeless)
        self._release.on_view()
        self.loader.on_view(self.stores)

    async def release(self) -> None:
        await self._release.all_keys()

    async def release_key(self, key: bytes, *, has_run: bool = False) -> None:
        await self._release.one_key(key, has_run=has_run)

    async def receive(self, sender: str, pairs: list[bytes], idle: tuple[float, ...]) -> bool:
        """The sender has no store."""
        entries = by_key(pairs, partial(self.entries.discard, sender))
        owners = self.ownership.latest_view().servers(self.name)
        if any(owners.owner(key) != self.app.local.name for key in entries):
            return False
        try:
            await self.storeless.receive(sender, entries)
        except StoreError:
            return False
        finally:
            self.reload(entries)
        self.entries.received += len(pairs)
        return True

    def needs_successor(self) -> bool:
        return bool(self.entries or self.loader.missing or not self.loader.knows_all_keys)

    def close(self) -> None:
        entries, defaults = self.entries, self.cache.defaults
        if not defaults:
            entries.values.clear()  # a later run would take them for defaults
        for key in [*entries.values]:
            if entries.key_bytes(key) not in defaults:
                entries.values.pop(key, None)
        if self._release.is_unfinished:
            self.app.warn(
                f"stops before members without a store have all entries of {self.name}; "
                "the others remain in the store"
            )
        if count := len(entries):
            self.app.warn(f"stops, and no member took over {count} entries of {self.name}")

    def stays_in_store(self, key: bytes) -> bool:
        """Whether the owner of the key has a store."""
        return bool(self.stores.get(self.owner(key) or ""))

    def stats(self) -> Metrics:
        cache = self.cache
        stats = {"entries_conflicts_total": cache.conflicts, "scans_total": self.loader.scans}
        return stats | ({"entries_expired_total": cache.expired} if self.expire_after else {})

    # Calls.

    async def run(
        self, key: bytes | None, nested: bool, start_by: float, call: Callable[[], Awaitable[bytes]]
    ) -> bytes:
        if self._other_store is not None:
            raise UnavailableError(f"has another store than {self._other_store}")
        start_by += self.app.loop.time() - time.monotonic()
        if key is None:
            return await self._run_with_all(start_by, call)
        try:
            use = await self.cache.enter(key, start_by, nested)
        except (StoreError, TimeoutError) as error:
            raise _not_loaded("the entry", error) from None
        try:
            response = await call()
            await self.cache.confirm(use)
        except StoreError as error:
            raise RequestError(f"could not confirm the entry: {error}") from None
        finally:
            self.cache.leave(use)
        return response

    async def _run_with_all(self, start_by: float, call: Callable[[], Awaitable[bytes]]) -> bytes:
        try:
            async with asyncio.timeout_at(start_by):
                # One member that hangs must not stop these calls; a scan replaces its release.
                patience = min(1.0, (start_by - self.app.loop.time()) / 2)
                await self.app.until(lambda: not self.ownership.waits, patience)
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
            self.app.spawn(self._release.give_up(of_others))
        return response

    # Changes outside of a call for their key.

    def _may_have_entries(self) -> bool:
        return True

    def _is_stray(self, key: bytes) -> bool:
        places = self.cache.known, self.cache.defaults, self.cache.in_use, self.running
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
        entries = self.entries
        return await select(
            [*self.cache.known, *entries.values],
            lambda key: self.is_saved_when_it_leaves(key) and wanted(key),
            entries.key_bytes,
        )

    async def save(self, keys: list[bytes]) -> list[bytes]:
        """Writes the entries that have changed, and returns their keys. Raises StoreError."""
        return await for_each(keys, self.cache.has_changed, self.cache.save)

    # The background.

    async def _keep_loaded(self) -> None:
        app, cache = self.app, self.cache

        def may_settle() -> bool:
            is_due = bool(self._defaults or cache.marked)
            return is_due and self.ownership.phase == "active" and not self.ownership.waits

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
        await for_each(sorted(cache.marked), self.is_mine, cache.save)
        await self.save([*filter(self.stays_in_store, defaults)])
        self._defaults, cache.defaults = [], set()
        await self._release.give_up([key for key in defaults if not self.is_mine(key)])

    async def _keep_expiring(self, seconds: float) -> None:
        def is_due(key: bytes) -> bool:
            return self.cache.is_due(key) and self.ownership.owns(self.name, key)

        while True:
            await asyncio.sleep(sweep_pause(seconds, len(self.cache.known)))
            with suppress(StoreError):
                await for_each([*self.cache.known], is_due, self.cache.expire)


def _not_loaded(what: str, error: Exception) -> UnavailableError:
    return UnavailableError(f"cannot load {what}: {str(error) or 'the store is too slow'}")
