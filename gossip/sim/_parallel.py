"""Runs simulations in a process pool."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from concurrent.futures import ProcessPoolExecutor
from typing import Any, TypeVar

Task = TypeVar("Task")
Result = TypeVar("Result")


def parallel_map(
    function: Callable[[Task], Result], tasks: Iterable[Task], jobs: int
) -> list[Result]:
    """Runs `function` on every task, in `jobs` processes. If `jobs` is 1, it runs in this
    process."""
    if jobs <= 1:
        return list(map(function, tasks))
    listed: list[Any] = list(tasks)
    with ProcessPoolExecutor(jobs) as executor:
        return list(executor.map(function, listed, chunksize=max(1, len(listed) // (jobs * 32))))
