"""External nodes: nodes without an agent, such as a managed database.

Any agent can register them, so they are stored as shared records. The catalog receives these as if
the external node had written them itself.
"""

from __future__ import annotations

from collections.abc import Iterator, KeysView
from urllib.parse import quote, unquote

from gossip.catalog.records import CHECK, NODE, SERVICE
from gossip.records import Change, Record, RecordChanged, RecordDeleted, RecordsSnapshot

EXTERNAL = "external/"
"""Key prefix of the records of external nodes."""


def external_key(node: str, prefix: str, id: str = "") -> str:
    """The key of a record about a node. prefix: `NODE`, `SERVICE` or `CHECK`."""
    return f"{EXTERNAL}{quote(node, safe='')}/{prefix}{quote(id, safe='')}"


class ExternalRecords:
    """Translates changes of shared records into changes of per-node records."""

    def __init__(self) -> None:
        self._keys: dict[str, set[str]] = {}  # by node

    @property
    def nodes(self) -> KeysView[str]:
        """The names of all nodes that have such records."""
        return self._keys.keys()

    def read(self, change: Change) -> Iterator[tuple[str, RecordChanged | RecordDeleted]]:
        """Yields each change with its prefix. Skips all but `NODE`, `SERVICE` and `CHECK`."""
        match change:
            case RecordChanged(record):
                yield from self._changed(record)
            case RecordDeleted(_, key):
                yield from self._deleted(key)
            case RecordsSnapshot(records):
                for key in set().union(*self._keys.values()) - {each.key for each in records}:
                    yield from self._deleted(key)
                for record in records:
                    yield from self._changed(record)

    def _changed(self, record: Record) -> Iterator[tuple[str, RecordChanged]]:
        for node, prefix, id in _parse_key(record.key):
            self._keys.setdefault(node, set()).add(record.key)
            yield prefix, RecordChanged(Record(node, prefix + id, record.value))

    def _deleted(self, key: str) -> Iterator[tuple[str, RecordDeleted]]:
        for node, prefix, id in _parse_key(key):
            keys = self._keys.get(node, set())
            keys.discard(key)
            if not keys:
                self._keys.pop(node, None)
            yield prefix, RecordDeleted(node, prefix + id)


def _parse_key(key: str) -> Iterator[tuple[str, str, str]]:
    node, _, rest = key.removeprefix(EXTERNAL).partition("/")
    for prefix in (NODE, SERVICE, CHECK):
        if node and rest.startswith(prefix):
            yield unquote(node), prefix, unquote(rest.removeprefix(prefix))
