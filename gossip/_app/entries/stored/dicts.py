"""The stored dicts of an app, and what happens when their keys get new owners.

A member saves and drops the entries that it no longer owns. To a new owner with a store it only
names the keys. Any other gets the entries of all rows that it owns, loaded or not.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.group import Group, group_with
from gossip._app.entries.parts import Parts
from gossip._app.entries.stored import roles
from gossip._app.entries.stored.spaces import Spaces
from gossip._app.entries.stored.stored_dict import StoredDict, select
from gossip._app.entries.stored.storeless import by_key
from gossip._app.messages import Peer
from gossip._app.ownership.feature import Ownership
from gossip._store.rows import StoreError
from gossip._store.store import Store
from gossip.errors import RequestError, TimeoutExpired


class StoredDicts:
    """`Handover` calls it in place of its own steps. Call `start` once that has its `ownership`."""

    def __init__(self, app: AppContext, store: Store, groups: list[Group]) -> None:
        self._app, self._store = app, store
        self._groups = [group for group in groups if group.has_dict]
        self._spaces = Spaces(store, app.name, [group.names for group in self._groups])
        self._dicts: dict[Group, StoredDict] = {}
        self._keys = app.message("function.keys", self._on_keys)
        self._all_named = app.message("function.keys.end", self._on_all_named)
        self._unfinished: set[StoredDict] = set()  # their rows must go to members without a store

    def names(self, group: Group) -> list[str]:
        """The names of the group in this member's role."""
        return roles.announced(group.names, self._store.id) if group.has_dict else group.names

    def start(self, ownership: Ownership, batches: Parts[..., bool]) -> None:
        self._ownership, self._batches = ownership, batches
        for group in self._groups:
            group.gate = self._dicts[group] = StoredDict(
                self._app, self._store, self._spaces, group, self._ownership, self._give_up
            )
        self._view = self._ownership.view
        self._app.spawn(self._report_unclaimed())

    def on_view(self) -> None:
        if self._view is not self._ownership.view:
            self._view = self._ownership.view
            for each in self._dicts.values():
                each.on_view()

    def has_rows(self, group: Group) -> bool:
        """Whether a successor without a store would need rows that are not in the dict."""
        loader = self._dicts[group].loader if group.has_dict else None
        return loader is not None and bool(loader.missing or not loader.knows_all_keys)

    def close(self) -> None:
        for each in self._dicts.values():
            entries, defaults = each.group.entries, each.cache.defaults
            if not defaults:
                entries.values.clear()  # a later run would take them for defaults
            for key in [*entries.values]:
                if entries.key_bytes(key) not in defaults:
                    entries.values.pop(key, None)
            if each in self._unfinished:
                self._app.warn(
                    f"stops before members without a store have all entries of {each.name}; "
                    "the others remain in the store"
                )

    async def _report_unclaimed(self) -> None:
        ownership, checked = self._ownership, None

        def is_due() -> bool:
            return ownership.phase == "active" and ownership.view.versions != checked

        while await self._app.until(is_due):
            view = ownership.view
            try:
                for space in await self._spaces.unclaimed(roles.stored_functions(view)):
                    self._store.report_unclaimed(space)
                checked = view.versions
            except StoreError:
                await asyncio.sleep(limits.STORE_RETRY_SECONDS)

    # Giving up keys.

    async def release(self) -> None:
        if self._has_served():
            await asyncio.gather(*map(self._release, self._dicts.values()))

    async def release_key(self, group: Group, key: bytes, *, has_run: bool) -> None:
        """`has_run` says that a call has held the key here until now."""
        stored = self._dicts[group]
        await stored.finish_transfers()
        if self._has_served() and self._has_left(stored, key):
            await self._give_up(stored, [key])
            if has_run or stored.is_unreleased(key):
                await self._send_rows(stored, [key])
            if not self._is_owner(stored) and stored.owner(key) and stored.is_unreleased(key):
                stored.released.add(key)

    def _is_owner(self, stored: StoredDict) -> bool:
        return self._app.local.name in self._ownership.view.servers(stored.name).names

    def _has_served(self) -> bool:
        role = self._ownership.view.roles[self._app.local.name]
        return role.phase != "starting" and bool(role.groups)

    def _has_left(self, stored: StoredDict, key: bytes) -> bool:
        return not stored.is_mine(key) and key not in stored.group.running

    async def _release(self, stored: StoredDict) -> None:
        loader, has_left = stored.loader, partial(self._has_left, stored)
        await stored.finish_transfers()
        loaded = await stored.keys(has_left)  # first, because an entry may be dropped meanwhile
        named = await self._give_up(stored, await select(loader.unloaded(), has_left) + loaded)
        leaves = self._ownership.phase == "draining"
        for member, peer in self._ownership.peers.items():
            if stored.stores.get(member):
                complete = named and loader.knows_keys_for(member)
                self._all_named.send(peer, stored.group.names, leaves, complete)
        owners = self._ownership.view.servers(stored.name).names
        if stored.last_owners and not all(map(stored.stores.get, owners)):
            await self._send_all_rows(stored)
        self._unfinished.discard(stored)
        if owners and not self._is_owner(stored):
            stored.last_owners = None

    async def _send_all_rows(self, stored: StoredDict) -> None:
        self._unfinished.add(stored)
        while True:
            try:
                await stored.cache.open()
                async for page in self._store.scan(stored.cache.space, values=False):
                    due = (row.key for row in page if stored.storeless.is_due(row))
                    await self._send_rows(stored, [*filter(stored.is_unreleased, due)])
                return
            except StoreError:
                await asyncio.sleep(limits.STORE_RETRY_SECONDS)

    async def _give_up(self, stored: StoredDict, keys: list[bytes]) -> bool:
        """Saves and drops entries. Returns whether their owners have been told of all."""
        cache, missing = stored.cache, stored.loader.missing
        try:
            await stored.save([key for key in keys if stored.is_saved_when_it_leaves(key)])
        except StoreError as error:
            self._app.warn(f"loses changes of {stored.name} that no call has confirmed: {error}")
        by_owner: dict[str, list[bytes]] = {}
        for number, key in enumerate(keys, 1):
            while key in cache.turns and self._has_left(stored, key):  # another task saves it
                await asyncio.sleep(limits.WINDOW_SECONDS)
            if self._has_left(stored, key) and (owner := stored.owner(key)) is not None:
                if key in cache.known or key in missing or key in stored.loader.reading:
                    missing[key] = None  # in case this is cancelled
                    by_owner.setdefault(owner, []).append(key)
                if stored.is_saved_when_it_leaves(key):
                    cache.forget(key)
            if number % limits.NAMED_KEYS == 0:
                await asyncio.sleep(0)
        return all(await asyncio.gather(*(self._name(stored, *each) for each in by_owner.items())))

    async def _name(self, stored: StoredDict, owner: str, keys: list[bytes]) -> bool:
        """Names keys to their owner. If that fails, the owner will scan."""
        named = bool(stored.stores.get(owner))
        for start in range(0, len(keys), limits.NAMED_KEYS):
            some = keys[start : start + limits.NAMED_KEYS]
            named = named and await self._name_some(stored.group.names, owner, some)
            stored.loader.discard(k for k in some if not stored.is_mine(k))
        return named

    async def _name_some(self, names: list[str], owner: str, keys: list[bytes]) -> bool:
        with suppress(RequestError, TimeoutExpired, TimeoutError):
            async with asyncio.timeout(limits.FLUSH_SECONDS):
                while (peer := self._ownership.peers.get(owner)) is not None:
                    if await self._keys.request(peer, limits.FLUSH_SECONDS, names, keys):
                        return True
                    await asyncio.sleep(limits.REFUSED_SECONDS)  # the views will soon agree
        return False

    async def _send_rows(self, stored: StoredDict, keys: list[bytes]) -> None:
        """Returns when those of these rows that belong to members without a store are there."""
        while by_owner := self._for_storeless(stored, keys):
            # A mark would fail the call that another leaver still runs for such a key.
            held = {key for each in self._ownership.members for _, key in each.held}
            keys = [key for owned in by_owner.values() for key in owned if key in held]
            for owner, all_owned in by_owner.items():
                owned = [key for key in all_owned if key not in held]
                transfer = partial(self._transfer, stored.group, owner)
                end = 0
                while (start := end) < len(owned):
                    end += stored.cache.page_size
                    # If it were cancelled, entries that have arrived would be sent again.
                    send = partial(stored.storeless.send, owned[start:end], transfer)
                    is_connected = owner in self._ownership.peers
                    if not (is_connected and await asyncio.shield(self._app.spawn(send()))):
                        keys += owned[start:]
                        break
            if keys:
                await asyncio.sleep(limits.REFUSED_SECONDS)

    def _for_storeless(self, stored: StoredDict, keys: Iterable[bytes]) -> dict[str, list[bytes]]:
        """By owner. A key for which a call still runs is sent when that call has ended."""
        by_owner: dict[str, list[bytes]] = {}
        for key in keys:
            owner = stored.owner(key)
            if owner and not stored.stores.get(owner) and key not in stored.group.running:
                by_owner.setdefault(owner, []).append(key)
        return by_owner

    async def _transfer(self, group: Group, owner: str, pairs: list[bytes]) -> bool:
        if (peer := self._ownership.peers.get(owner)) is not None:
            with suppress(RequestError, TimeoutExpired):
                seconds = limits.BATCH_SECONDS
                accepted = await self._batches.request(peer, seconds, group.names, pairs)
                group.sent += accepted * len(pairs)
                return accepted
        return False

    # Getting keys.

    def _dict_of(self, names: list[str]) -> StoredDict | None:
        self._ownership.refresh()
        group = group_with(names, self._dicts)
        return None if group is None else self._dicts[group]

    def _on_keys(self, peer: Peer, names: list[str], keys: list[bytes]) -> bool:
        stored = self._dict_of(names)
        if stored is None or not all(map(stored.is_mine, keys)):
            return False
        stored.loader.add(keys)
        return True

    def _on_all_named(self, peer: Peer, names: list[str], leaves: bool, complete: bool) -> None:
        if (stored := self._dict_of(names)) is not None:
            stored.loader.on_all_named(peer.name, leaves, complete)

    async def receive(self, group: Group, sender: str, pairs: list[bytes]) -> bool:
        """Stores the entries of a member without a store. Returns whether that may delete them."""
        stored, entries = self._dicts[group], by_key(pairs, partial(group.entries.discard, sender))
        self._ownership.refresh()
        if not all(map(stored.is_mine, entries)):
            return False
        try:
            await stored.storeless.receive(sender, entries)
        except StoreError:
            return False
        finally:
            stored.reload(entries)
        group.entries.received += len(pairs)
        return True
