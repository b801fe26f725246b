"""The state of one key's task, and the rules for its restart."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from enum import Enum, auto

from gossip._app import limits
from gossip._io.clean_up import Cancellations


class State(Enum):
    """A run has a task, and holds its key, only while it is RUNNING or STOPPING."""

    DUE = auto()  # it starts when its key is released and the member is below its limit
    RUNNING = auto()  # next: STOPPING, DELAYED or RETURNED
    STOPPING = auto()  # no longer wanted; the run is forgotten when its task ends
    DELAYED = auto()  # waits for its restart; next: DUE
    RETURNED = auto()  # stays ended


@dataclass(eq=False, slots=True)
class Run:
    """The state of one key's task in this member. It is kept across restarts after failures.

    Attributes:
        dropped_at: the value of `Ownership.dropped_at` when the task was last started.
        task: None between two attempts, and after the user's code has returned.
        timer: ends the state DELAYED. While STOPPING, it starts `canceller`.
        cancellations: where the task was cancelled; None unless it may be cancelled again.
        canceller: cancels the task again if it has swallowed its cancellation.
        short_attempts: how many attempts in a row have ended early. It sets the restart delay.
        failures: how many attempts have failed since the task last recovered.
        recovery_seconds: how long the next attempt must run to count as a recovery.
        has_code_ended: the task only saves its entry now, and must not be cancelled.
    """

    key: bytes
    state: State = State.DUE
    dropped_at: float = 0.0
    task: asyncio.Task[bool] | None = None
    timer: asyncio.TimerHandle | None = None
    cancellations: Cancellations | None = None
    canceller: asyncio.Task[None] | None = None
    short_attempts: int = 0
    failures: int = 0
    recovery_seconds: float = 0.0
    has_code_ended: bool = False

    def count_failure(self, seconds: float) -> None:
        """Counts an attempt that has ended after this time. An attempt that only waits for a
        timeout takes as long as the one before, so a recovery must take clearly longer."""
        if seconds > limits.TASK_HEALTHY_SECONDS:
            self.short_attempts = 0
        if seconds > self.recovery_seconds:
            self.failures = 0
        self.short_attempts += 1
        self.failures += 1
        needed = max(2 * seconds, limits.TASK_HEALTHY_SECONDS)
        self.recovery_seconds = min(needed, limits.TASK_HEALTHY_SECONDS_MAX)
