"""Collects requests into batches, and fails them if the store does not answer."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any

from gossip._io.tasks import spawn
from gossip._store import limits
from gossip._store.rows import Conflict, StoreError, Swap, Unreachable
from gossip._store.runner import Runner
from gossip._store.session import Request

Pending = tuple[Request, asyncio.Future[Any]]


class Queue:
    """The requests that arrive while one batch runs form the next.

    Args:
        name: begins the text of each error.
        on_failure: called with each error that is no conflict.
        on_write: called after each batch that has written, and had no error.

    Attributes:
        patience: the seconds without a successful batch after which all requests fail.
    """

    def __init__(
        self,
        runner: Runner,
        name: str,
        on_failure: Callable[[StoreError], None],
        on_write: Callable[[], None],
    ) -> None:
        self._runner, self._name = runner, name
        self._on_failure, self._on_write = on_failure, on_write
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[Pending] = deque()
        self._running: list[Pending] = []
        self._timer: asyncio.TimerHandle | None = None
        self._syncing: asyncio.Task[None] | None = None
        self._is_busy = self._is_closed = self._needs_sync = False
        self._stalled = 0  # counted in ticks, so that a blocked loop is not blamed on the store
        self._cause: StoreError | None = None  # the last failure since `_stalled` was 0
        self.patience = limits.STORE_OPEN_SECONDS
        self.counts = dict.fromkeys(("reads", "writes", "conflicts", "errors"), 0)

    def __len__(self) -> int:
        return len(self._waiting) + len(self._running)

    def put(self, request: Request) -> asyncio.Future[Any]:
        if self._is_closed:
            return self.refuse("it is closed")
        future = self._loop.create_future()
        self._waiting.append((request, future))
        if not self._is_busy:
            self._is_busy = True
            self._loop.call_soon(self._submit)
            self._timer = self._timer or self._loop.call_later(1, self._tick)
        return future

    def refuse(self, why: str) -> asyncio.Future[Any]:
        future = self._loop.create_future()
        _fail(future, StoreError(f"{self._name}: {why}"))
        return future

    def close(self) -> asyncio.Future[None]:
        self._is_closed = True
        for work in self._timer, self._syncing:
            if work is not None:
                work.cancel()
        self._fail_all(StoreError(f"{self._name}: it is closed"))
        return self._runner.close()

    def _submit(self) -> None:
        batch, size = self._running, 0
        while self._waiting and len(batch) < limits.COMMIT_ROWS and size < limits.COMMIT_BYTES:
            request, future = pending = self._waiting.popleft()
            if isinstance(request, Swap):
                size += len(request.value or b"")
            elif future.done():  # nobody waits for this read
                continue
            batch.append(pending)
        if batch:
            self._runner.submit([request for request, _ in batch], self._settle)
        else:
            self._is_busy, self._stalled, self._cause = False, 0, None

    def _settle(self, results: list[Any]) -> None:
        batch, self._running = self._running, []
        failure, has_written, counts = None, False, self.counts
        # The batch is empty if its requests have timed out.
        for (request, future), result in zip(batch, results, strict=False):
            if not isinstance(result, StoreError):
                is_write = isinstance(request, Swap)
                has_written |= is_write
                counts["writes" if is_write else "reads"] += 1
                if not future.done():
                    future.set_result(result)
            elif isinstance(result, Conflict):
                counts["conflicts"] += 1
                _fail(future, result)
            else:
                counts["errors"] += 1
                _fail(future, failure := self._named(result))
        self._needs_sync |= has_written
        self._cause = failure
        if failure is not None:
            self._on_failure(failure)
        elif batch:
            self._stalled = 0
            if has_written:
                self._on_write()
        if self._waiting:
            self._loop.call_soon(self._submit)  # after the callers above, which may add requests
        else:
            self._is_busy, self._stalled, self._cause = False, 0, None

    def _tick(self) -> None:
        self._stalled += self._is_busy
        if self._stalled >= self.patience:
            text = f"{self._name}: it has not answered for {self.patience} s"
            error, self._cause, self._stalled = self._cause or Unreachable(text), None, 0
            self.counts["errors"] += len(self)
            self._fail_all(error)
            self._runner.interrupt()
            self._on_failure(error)
        if self._needs_sync and self._syncing is None:
            self._needs_sync, self._syncing = False, spawn(self._sync())
        is_needed = self._is_busy or self._needs_sync
        self._timer = self._loop.call_later(1, self._tick) if is_needed else None

    async def _sync(self) -> None:
        try:
            await self._runner.sync()
        except StoreError as error:
            self._on_failure(self._named(error))
        finally:
            self._syncing = None

    def _fail_all(self, error: StoreError) -> None:
        pending, self._running, self._waiting = [*self._running, *self._waiting], [], deque()
        kind = Unreachable if isinstance(error, Unreachable) else StoreError
        for _, future in pending:
            _fail(future, kind(*error.args))

    def _named(self, error: StoreError) -> StoreError:
        return type(error)(f"{self._name}: {error}")


def _fail(future: asyncio.Future[Any], error: StoreError) -> None:
    if not future.done():
        future.set_exception(error)
        future.exception()  # the store reports its errors, so a caller may ignore the future
