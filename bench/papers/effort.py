"""How much of an experiment is run, and a process pool that yields results as they finish."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import TypeVar

Task = TypeVar("Task")
Result = TypeVar("Result")


@dataclass(frozen=True)
class Effort:
    """How much of an experiment is run, and by how many processes.

    `runs` and `keep` apply only to Lifeguard's tables. `runs` limits the number of runs for each
    combination of parameters (None: as many as the scenario says). `keep` is a file of finished
    runs, which are not run again.
    """

    quick: bool = False
    jobs: int = 1
    runs: int | None = None
    keep: Path | None = None


def map_as_completed(
    function: Callable[[Task], Result], tasks: Iterable[Task], jobs: int
) -> Iterator[tuple[Task, Result]]:
    """Yields each task with its result as soon as it finishes. At most two tasks for each process
    are queued, so an interrupted run loses little."""
    if jobs <= 1:
        yield from ((task, function(task)) for task in tasks)
        return
    waiting = iter(tasks)
    running: dict[Future[Result], Task] = {}
    with ProcessPoolExecutor(jobs, initializer=init_worker_signals) as executor:

        def send(count: int) -> None:
            running.update((executor.submit(function, one), one) for one in islice(waiting, count))

        send(2 * jobs)
        while running:
            for future in wait(running, return_when=FIRST_COMPLETED).done:
                task = running.pop(future)
                send(1)
                yield task, future.result()


def init_worker_signals() -> None:
    """On Ctrl-C a worker finishes its current task, and the parent then ends it."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
