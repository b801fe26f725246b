"""The store in virtual time: rows in memory, which outlive the simulated processes, and faults."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from typing import Literal, TypeAlias
from weakref import WeakKeyDictionary

from gossip._store import limits
from gossip._store.engine import Engine
from gossip._store.location import full_space
from gossip._store.rows import DiskFull, Get, Row, StoreError, Swap, Unreachable
from gossip._store.runner import Done
from gossip._store.session import Request, Session

Fault: TypeAlias = Literal["down", "full", "hang", "lose_answers"]

_models: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[str, Model]] = WeakKeyDictionary()


def model_at(location: str) -> Model:
    """Returns the store that all hosts of the running world find at this location."""
    return _models.setdefault(asyncio.get_running_loop(), {}).setdefault(location, Model())


def all_models(loop: asyncio.AbstractEventLoop | None) -> list[Model]:
    return [*_models.get(loop, {}).values()] if loop else []


class Model:
    """The rows of one store, and its faults.

    Attributes:
        latency: the seconds that a batch takes. It is applied after half of them.
        rows_read: how many rows `get` and `scan` have returned.
        host_of: for each node, another name by which `fail` and `heal` find it.
    """

    def __init__(self) -> None:
        self.latency = 0.002
        self.rows_read = 0
        self.spaces: dict[str, dict[bytes, Row]] = {}
        self.host_of: dict[str, str] = {}
        self._faults: dict[str | None, Fault] = {}
        self._hanging: list[tuple[str, Sequence[Swap]]] = []

    def rows(self, space: str, label: str = "") -> dict[bytes, Row]:
        return dict(self.spaces.get(full_space(label, space), {}))

    def fail(self, fault: Fault, node: str | None = None) -> None:
        """Begins a fault for one node, or for all.

        * "down": each request fails.
        * "full": writes fail, except deletions.
        * "hang": no request is answered. The writes are applied when the fault ends.
        * "lose_answers": writes are applied, and then fail.
        """
        self._faults[node] = fault

    def heal(self, node: str | None = None) -> None:
        """Ends the fault of one node, or all faults."""
        self._faults = {name: f for name, f in self._faults.items() if node not in (None, name)}
        hanging, self._hanging = self._hanging, []
        for name, swaps in hanging:
            self.apply_late(name, swaps)

    def fault_of(self, node: str) -> Fault | None:
        return next(filter(None, map(self._faults.get, (node, self.host_of.get(node), None))), None)

    def apply_late(self, node: str, swaps: Sequence[Swap]) -> None:
        if self.fault_of(node) == "hang":
            self._hanging.append((node, swaps))
        else:
            for each in swaps:
                self.apply(each)

    def apply(self, swap: Swap) -> bool:
        rows = self.spaces.setdefault(swap.space, {})
        row = rows.get(swap.key, Row(swap.key))
        if row.version != swap.old:
            return False
        if swap.new:
            value = row.value if swap.value is None else swap.value
            rows[swap.key] = Row(swap.key, swap.new, value, swap.used, swap.mark)
        else:
            del rows[swap.key]
        return True


class ModelEngine(Engine):
    """The connection of one node to a model."""

    def __init__(self, model: Model, node: str) -> None:
        self._model, self._node = model, node

    def swap(self, swaps: Sequence[Swap]) -> list[bool]:
        fault = self._require_up()
        if fault == "full" and any(each.new for each in swaps):
            raise DiskFull("its disk is full")
        written = [*map(self._model.apply, swaps)]
        if fault == "lose_answers":
            raise StoreError("the connection was lost")
        return written

    def get(self, gets: Sequence[Get]) -> list[Row]:
        rows = [self._rows(each.space).get(each.key, Row(each.key)) for each in gets]
        self._model.rows_read += sum(row.version != 0 for row in rows)
        return [
            row._replace(value=None) if row.version == each.unless else row
            for row, each in zip(rows, gets, strict=True)
        ]

    def scan(self, space: str, start: bytes, values: bool) -> list[Row]:
        rows = self._rows(space).values()
        page: list[Row] = []
        size, most = 0, limits.SCAN_ROWS if values else limits.SCAN_KEYS
        for row in sorted(row for row in rows if row.key >= start):
            if len(page) == most or size >= limits.SCAN_BYTES:
                break
            page.append(row if values else row._replace(value=None))
            size += len(page[-1].value or b"")
        self._model.rows_read += len(page)
        return page

    def spaces(self, prefix: str) -> list[str]:
        self._require_up()
        return sorted(s for s, rows in self._model.spaces.items() if rows and s.startswith(prefix))

    def is_connected(self) -> bool:
        return True

    def close(self) -> None:
        pass

    def _rows(self, space: str) -> dict[bytes, Row]:
        self._require_up()
        return self._model.spaces.get(space, {})

    def _require_up(self) -> Fault | None:
        if (fault := self._model.fault_of(self._node)) == "down":
            raise Unreachable("connection refused")
        return fault


class ModelRunner:
    """Runs batches on the virtual loop, after the model's latency."""

    def __init__(self, model: Model, node: str, own_space: str) -> None:
        self.session = Session(lambda _: ModelEngine(model, node), own_space)
        self._model, self._node = model, node
        model.host_of[node] = f"host {socket.gethostname()}"
        self._loop = asyncio.get_running_loop()
        self._unanswered: Done | None = None

    def submit(self, requests: Sequence[Request], done: Done) -> None:
        self._loop.call_later(self._model.latency / 2, self._arrive, requests, done)

    def _arrive(self, requests: Sequence[Request], done: Done) -> None:
        if self._model.fault_of(self._node) == "hang":
            self._model.apply_late(self._node, [r for r in requests if isinstance(r, Swap)])
            self._unanswered = done
        else:
            self._loop.call_later(self._model.latency / 2, done, self.session.run(requests))

    def interrupt(self) -> None:
        done, self._unanswered = self._unanswered, None
        if done is not None:
            self._loop.call_soon(done, [])

    async def sync(self) -> None:
        pass

    def close(self) -> asyncio.Future[None]:
        closed: asyncio.Future[None] = self._loop.create_future()
        closed.set_result(None)
        return closed
