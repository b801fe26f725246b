"""Makes a `handover` dict a write-through cache of the store.

A call's response leaves only after the store has confirmed the entry: by a compare-and-set if the
entry has changed, and otherwise by a read of its version. Safety rests on that alone. Ownership
only makes conflicts rare.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

from xxhash import xxh3_64_intdigest

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.entries import Entries, equal_keys, own_key
from gossip._app.values.codec import pack, too_large, unpack
from gossip._store.rows import Conflict, Row, StoreError
from gossip._store.store import Store
from gossip.errors import ArgumentError, WrongTypeError

RETURNED = "returned"
"""Has a row for each space whose entries have begun to come back from members without a store."""

_MISSING = object()
_NO_DIGEST = -1
_WITHHELD = -2  # in place of the digest of a marked row whose entry is not in the dict


class Known(NamedTuple):
    """The row from which an entry of the dict has come, or to which it was written.

    Attributes:
        digest: of the entry as this member encodes it, which may differ from the row's value.
        used: a time of the store's clock after which no call has used the entry; 0 if unknown.
        view: the ID of the view in which a call has last read the row.
    """

    version: int = 0
    digest: int = 0
    used: int = 0
    view: int | None = None


ABSENT = Known()


class KeyInUse:
    """The calls that overlap on one key. They share one entry, so after an `error` all fail.

    Attributes:
        default: the encoded default of the key, which no row could restore after an error.
    """

    __slots__ = ("confirmed", "default", "error", "finished", "key", "loaded", "lock", "users")

    def __init__(self, key: bytes, loaded: bool) -> None:
        self.key, self.loaded, self.lock = key, loaded, asyncio.Lock()
        self.users = self.finished = self.confirmed = 0
        self.error = ""
        self.default: bytes | None = None


def pairs_of(row: Row) -> list[bytes]:
    """The encoded (key, value) pairs of a row: one, unless the dict has both 7 and "7"."""
    match unpack(row.value or b"") if row.version else []:
        case list() as pairs if all(type(each) is bytes for each in pairs):
            return pairs
    raise WrongTypeError("it is no list of entries")


class RowCache:
    """Use it only on the node's loop. Its coroutines raise StoreError.

    Args:
        find_space: returns the space of the rows.
        view: returns the ID of the current view.
        is_mine: whether this member ranks first for a key.
        on_drop: called with a key whose entry may now differ from its row.

    Attributes:
        space: empty until `open` has returned.
        known: by key. It has no key without a row.
        defaults: the keys that the dict had at the start, until the store has their entries.
        marked: the keys of `known` whose entry went to a member without a store.
        unsent: the keys whose rows this member may have marked, though their entries did not go.
        has_met_storeless: whether such members have served beside this one, or have sent entries
            to an earlier one. Unless they send the entry of a marked row, they have deleted it.
        in_use: the keys that are in use.
        page_size: how many rows to read at once, so that large ones delay no call.
        conflicts: how often another member had changed a row.
        expired: how many entries `expire` has deleted.
    """

    def __init__(
        self,
        app: AppContext,
        store: Store,
        entries: Entries,
        expire_after: float | None,
        find_space: Callable[[], Awaitable[str]],
        view: Callable[[], int],
        is_mine: Callable[[bytes], bool],
        on_drop: Callable[[bytes], None],
    ) -> None:
        self._app, self.store, self.entries = app, store, entries
        self._find_space, self._view, self._on_drop = find_space, view, on_drop
        self._is_mine = is_mine
        self._lifetime = None if expire_after is None else round(expire_after * 1000)
        self.space = ""
        self.known: dict[bytes, Known] = {}
        keys = map(entries.key_bytes, [*entries.values])
        self.defaults = {key for key in keys if key is not None}
        self.marked: set[bytes] = set()
        self.unsent: set[bytes] = set()
        self.has_met_storeless = False
        self.in_use: dict[bytes, KeyInUse] = {}
        self.page_size = 8
        self.conflicts = self.expired = 0
        self._contended_until = 0.0
        self._watchers: list[set[bytes]] = []

    async def open(self) -> None:
        if not self.space:
            if self._lifetime is not None:
                await self.store.start_clock()
            space = await self._find_space()
            if (await self.store.get(RETURNED, space.encode())).version:
                self.has_met_storeless = True
            self.space = space

    # The steps of a call.

    async def enter(
        self, key: bytes, start_by: float | None = None, nested: bool = True
    ) -> KeyInUse:
        """Loads the entry, unless a call has read it in this view. Match it with `leave`.

        Raises:
            TimeoutError: `start_by`, a time of the loop, has passed.
        """
        while (use := self.in_use.get(key)) is not None and use.error:
            if nested:  # the key stays in use until this call ends
                raise StoreError(use.error)
            async with asyncio.timeout_at(start_by):
                await self._app.changed.wait()
        if use is None:
            loaded = self.known.get(key, ABSENT).view == self._view()
            if loaded and self._contended_until:
                loaded = self._app.loop.time() >= self._contended_until
            use = self.in_use[key] = KeyInUse(key, loaded)
            if key in self.defaults:
                use.default = self._encode_default(key)
        use.users += 1
        if not use.loaded:
            try:
                async with asyncio.timeout_at(start_by), use.lock:
                    await self._load(use)
            except BaseException:
                self.leave(use)
                raise
        return use

    async def _load(self, use: KeyInUse) -> None:
        if not use.loaded:
            await self.open()
            view, version = self._view(), self.known.get(use.key, ABSENT).version
            row = await self.store.get(self.space, use.key, version)
            if row.mark and not self._is_mine(use.key):
                raise StoreError("it has gone to a member without a store")
            self.install(row, view)
            use.loaded = True

    async def confirm(self, use: KeyInUse) -> None:
        """Returns when the store has the entry as it is now, or as a later call has left it."""
        use.finished = ticket = use.finished + 1
        async with use.lock:
            if use.confirmed >= ticket:
                return
            if use.error:
                raise StoreError(use.error)
            finished = use.finished
            try:
                await self._write_or_check(use.key)
            except BaseException as error:
                use.error = str(error) or "the write was cancelled"
                if isinstance(error, Conflict):
                    self.conflicts += 1
                    self._contended_until = self._app.loop.time() + limits.CONTENDED_SECONDS
                raise
            use.confirmed = finished
            self.defaults.discard(use.key)

    async def _write_or_check(self, key: bytes) -> None:
        store, known = self.store, self.known.get(key, ABSENT)
        data, digest = self._encode(key)
        used = 0 if self._lifetime is None else self.stamp(known.used)
        if digest != known.digest:
            _check_size(data)
            if known.digest == _WITHHELD:
                await self._keep_withheld(key)
            version = await store.swap(self.space, key, known.version, data, used=used)
        elif known.version and (used != known.used or key in self.marked):
            version = await store.update(self.space, key, known.version, used=used)
        elif (await store.get(self.space, key, known.version)).version == known.version:
            return
        else:
            raise Conflict("another member has changed it")
        if version:
            self.known[key] = Known(version, digest, used, known.view or self._view())
        else:
            del self.known[key]
        if key in self.marked:
            self._on_unmarked(key, was_used=known.digest != _WITHHELD)

    async def _keep_withheld(self, key: bytes) -> None:
        if (row := await self.store.get(self.space, key)).mark and row.value:
            why = "it went to a member without a store, which has deleted or lost it"
            await self.store.keep_loser(self.space, key, row.value, why)

    def _on_unmarked(self, key: bytes, was_used: bool) -> None:
        self.marked.remove(key)
        if key in self.unsent:
            self.unsent.remove(key)
        elif was_used:
            self.entries.report(
                "marked",
                f"uses the stored entry {key!r} of {self.entries.name} again. It went to a member "
                "without a store and did not come back, so it may be outdated",
            )

    def leave(self, use: KeyInUse) -> None:
        use.users -= 1
        if use.users:
            return
        del self.in_use[use.key]
        for keys in self._watchers:
            keys.add(use.key)
        if use.error:
            self.forget(use.key)
            if use.default and use.key in self.defaults:
                with suppress(ArgumentError):
                    self._put(unpack(use.default))
            self._app.notify()
        if use.error or not use.loaded:
            self._on_drop(use.key)

    # Entries and rows.

    async def read(self, keys: list[bytes]) -> list[Row]:
        """Reads the rows of at most `page_size` keys, and adapts that size to their values."""
        rows = await self.store.get_many(self.space, keys) if keys else []
        if size := sum(len(row.value or b"") for row in rows):
            fitting = len(rows) * limits.BATCH_BYTES // size
            self.page_size = max(1, min(fitting, 4 * self.page_size, limits.LOAD_ROWS))
        return rows

    def install(self, row: Row, view: int | None = None) -> None:
        """Replaces the entry with the row's. One that never had a row stays, such as a default."""
        key = row.key
        version, digest, _, _ = self.known.get(key, ABSENT)
        if row.version != version:
            if key not in self.defaults and self.has_changed(key):
                self._report_replaced(key)
            self.defaults.discard(key)
            self.forget(key)
            digest = _WITHHELD if self._withholds(row) else self._put_row(row)
        if row.version:
            self.known[key] = Known(row.version, digest, row.used, view)
        if row.mark:
            self.marked.add(key)

    def _put_row(self, row: Row) -> int:
        """Returns the digest of the entry."""
        try:
            self._put(pairs_of(row))
        except ArgumentError as error:
            self.store.report_unreadable(self.space, row.key, str(error))
            raise Unreadable(f"the stored entry {row.key!r} cannot be read: {error}") from None
        return self._digest(row.key)

    def _put(self, pairs: list[bytes]) -> None:
        for alias, value in [*map(self.entries.codec.decode, pairs)]:
            self.entries.values[alias] = value  # `Counter.update` would count the pairs

    def _report_replaced(self, key: bytes) -> None:
        self.entries.discarded += 1
        self.entries.report(
            "outside",
            f"discards a change of the entry {key!r} of {self.entries.name}: it was made outside "
            "of a call for that key, and without the entry that the store has",
        )

    def _withholds(self, row: Row) -> bool:
        return bool(row.mark) and self.has_met_storeless and row.key not in self.unsent

    def forget(self, key: bytes) -> None:
        """Removes the entry from the dict, but not from the store."""
        self.known.pop(key, None)
        self.marked.discard(key)
        self.entries.delete(key)

    @contextmanager
    def watch(self) -> Iterator[set[bytes]]:
        """Collects the keys whose use ends. A row that was read meanwhile may be outdated."""
        keys: set[bytes] = set()
        self._watchers.append(keys)
        try:
            yield keys
        finally:
            self._watchers = [each for each in self._watchers if each is not keys]

    def _encode(self, key: bytes, failures: int = 0) -> tuple[bytes | None, int]:
        """An attempt also fails if the annotation wants the dict's own key, such as a member of an
        enum, or if another call changes the entry meanwhile, in a thread."""
        values, encode, pairs = self.entries.values, self.entries.codec.encode, []
        try:
            for alias in equal_keys(key):
                if (value := values.get(alias, _MISSING)) is not _MISSING:
                    pairs.append(encode((own_key(values, alias) if failures else alias, value)))
        except ArgumentError as error:
            if failures < 3:
                return self._encode(key, failures + 1)
            raise StoreError(str(error)) from None
        if not pairs:
            return None, 0
        return (data := pack(pairs)), xxh3_64_intdigest(data)

    def _encode_default(self, key: bytes) -> bytes | None:
        try:
            _check_size(data := self._encode(key)[0])
        except StoreError as error:
            text = f"cannot store the initial entry {key!r} of {self.entries.name}: {error}"
            self.entries.report("encode", text)
            return None
        return data

    def _digest(self, key: bytes) -> int:
        try:
            return self._encode(key)[1]
        except StoreError:
            return _NO_DIGEST

    # Changes that no call for the key has made.

    def has_changed(self, key: bytes) -> bool:
        digest = self.known.get(key, ABSENT).digest
        return self._digest(key) != (0 if digest == _WITHHELD else digest)

    async def save(self, key: bytes) -> None:
        use = await self.enter(key)
        try:
            # The row may have replaced the entry. A write of `used` would fail a call at its owner.
            if key in self.marked or self.has_changed(key):
                await self.confirm(use)
        finally:
            self.leave(use)

    def stamp(self, used: int = 0) -> int:
        """The `used` of a row that is used now. It is ahead, so that few reads have to write."""
        if self._lifetime is None:
            return 0
        now = self.store.now()
        return used if used > now else now + self._lifetime // limits.EXPIRY_STEPS + 1

    def is_due(self, key: bytes) -> bool:
        """Whether `expire` has anything to do for this key."""
        if self._lifetime is None or (known := self.known.get(key)) is None:
            return False
        ends = known.used + self._lifetime + limits.CLOCKS_DIFFER_SECONDS * 1000
        return not known.used or ends < self.store.now()

    async def expire(self, key: bytes) -> None:
        """Deletes an entry that was not used. One that has no time of use gets the present one."""
        use = await self.enter(key)
        try:
            if use.users == 1 and self.is_due(key):
                if deletes := bool(self.known[key].used):
                    self.entries.delete(key)
                await self.confirm(use)
                self.expired += deletes
        finally:
            self.leave(use)


def _check_size(data: bytes | None) -> None:
    if data is not None and len(data) > limits.VALUE_BYTES_MAX:
        raise StoreError(str(too_large("the entry", len(data), limits.VALUE_BYTES_MAX)))


class Unreadable(StoreError):
    """This version of the program cannot decode a row."""
