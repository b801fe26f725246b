"""The blocking API of replicated state. Each class wraps one in
`gossip._runtime.handles.replicated_state`."""

from __future__ import annotations

from gossip._runtime.handles import replicated_state
from gossip._runtime.handles.sync_iterator import SyncIterator
from gossip._serf.record_maps import OwnRecords, SharedRecords, Writable
from gossip._util.docstrings import documented_by
from gossip.blocking.memberlist import Memberlist
from gossip.records import Change


@documented_by(replicated_state.Watch)
class Watch:
    """An iterator over the records under a key prefix: first a snapshot, then each change.

    A loop over it ends after `timeout` seconds without a change; you can then start another loop.
    It ends permanently after `close()`, or when the node is closed.
    """

    def __init__(
        self,
        owner: Memberlist,
        source: replicated_state.Watch,
        pipe: SyncIterator[Change],
        timeout: float | None,
    ) -> None:
        self._owner = owner  # keeps the node from being garbage-collected
        self._source = source
        self._pipe = pipe
        self._timeout = timeout

    def __iter__(self) -> Watch:
        return self

    def __next__(self) -> Change:
        return self._pipe.next(self._timeout)

    def get(self, *, timeout: float | None = None) -> Change:
        ended = "the watch has ended: it, or its node, was closed"
        return self._pipe.get(timeout, ended, "nothing changed")

    def close(self) -> None:
        self._pipe.portal.call_soon(self._source.close)


@documented_by(replicated_state.Watchable)
class Followed(Writable):
    """Adds blocking `watch`, `changed` and `spread` to a mapping of records."""

    def __init__(self, owner: Memberlist, twin: replicated_state.Watchable) -> None:
        self.owner = twin.owner
        self._access = twin._access
        self._node = owner
        self._twin = twin

    def watch(self, prefix: str = "", *, timeout: float | None = None) -> Watch:
        """Returns a `Watch` that yields the current records under `prefix`, then each change.

        Args:
            prefix: the key prefix.
            timeout: a loop over the changes ends after this many seconds without one; None waits
                forever.
        """

        def begin() -> tuple[replicated_state.Watch, SyncIterator[Change]]:
            source = self._twin.watch(prefix)
            pipe = self._node._sync_iterator(source, "a change")
            pipe.prepare = source._prepare_snapshot
            return source, pipe

        return Watch(self._node, *self._node._portal.call(begin), timeout)

    def changed(
        self, prefix: str = "", *, since: int | None = None, timeout: float | None = None
    ) -> int:
        return self._node._wait(self._twin.changed, prefix, since=since, timeout=timeout)

    def spread(self, *, timeout: float | None = None) -> None:
        self._node._wait(self._twin.spread, timeout=timeout)


@documented_by(replicated_state.Shared)
class Shared(Followed, SharedRecords):
    """Records that every node may write, as a map: `node.state.shared`."""


@documented_by(replicated_state.State)
class State(Followed, OwnRecords):
    """Replicated state: `node.state`. A map of this node's records, and a view of the others."""

    @property
    def ready(self) -> bool:
        assert isinstance(self._twin, replicated_state.State)
        return self._twin.ready

    @property
    def shared(self) -> Shared:
        assert isinstance(self._twin, replicated_state.State)
        return Shared(self._node, self._twin.shared)
