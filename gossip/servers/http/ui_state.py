"""The state of the web UI, as tables of rows. A browser gets all rows, and then what has changed.

No I/O, and no state for each browser: it sends the version that it has.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Mapping
from typing import Any, TypeAlias

Row: TypeAlias = dict[str, Any]
Changes: TypeAlias = dict[str, dict[str, Row | None]]
"""Changed rows by table and name; None marks a deleted row."""

CHANGES_MAX = 4096
"""Number of rows whose last change is remembered. A browser that is further behind gets all."""


class UIState:
    """Tables of named rows. `version` increases with each change."""

    def __init__(self) -> None:
        self.version = 0
        self._tables: defaultdict[str, dict[str, Row]] = defaultdict(dict)
        self._changed: OrderedDict[tuple[str, str], int] = OrderedDict()  # the oldest first
        self._forgotten = 0  # the version of the latest change that is not remembered

    def get(self, table: str, name: str) -> Row | None:
        return self._tables[table].get(name)

    def rows(self, table: str) -> Mapping[str, Row]:
        return self._tables[table]

    def put(self, table: str, name: str, row: Row | None) -> None:
        """Sets a row; None removes it."""
        if self.get(table, name) == row:
            return
        if row is None:
            del self._tables[table][name]
        else:
            self._tables[table][name] = row
        self.version += 1
        self._changed[table, name] = self.version
        self._changed.move_to_end((table, name))
        if len(self._changed) > CHANGES_MAX:
            _, self._forgotten = self._changed.popitem(last=False)

    def all(self) -> Changes:
        return {table: dict(rows) for table, rows in self._tables.items()}

    def changes(self, since: int) -> Changes | None:
        """Returns the rows that have changed after this version, or None if that is unknown."""
        if not self._forgotten <= since <= self.version:
            return None
        found: Changes = {}
        for (table, name), version in reversed(self._changed.items()):
            if version <= since:
                break
            found.setdefault(table, {})[name] = self.get(table, name)
        return found
