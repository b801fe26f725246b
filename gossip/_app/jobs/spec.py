"""Validates and holds the arguments of `App.every`."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from typing import Any, Protocol, TypeAlias, TypeVar, runtime_checkable

from gossip._app import limits
from gossip._app.jobs.schedule import Schedule
from gossip._app.values.annotations import takes
from gossip.errors import ArgumentError, WrongTypeError
from gossip.node import Node

Job = TypeVar("Job", bound=Callable[..., Any])


@runtime_checkable
class Group(Protocol):
    """The part of `gossip.consensus.Group` that jobs use. This layer may not import that class."""

    map: Any

    async def start(self) -> object: ...
    async def close(self) -> None: ...
    async def wait_for_leader(self) -> object: ...
    def lead(self, name: str) -> AbstractAsyncContextManager[Any]: ...


GroupSource: TypeAlias = Group | Callable[[Node], Group]


class JobSpec:
    """See `App.every` for the arguments."""

    def __init__(
        self,
        code: Callable[..., Any],
        schedule: Schedule,
        grace: float,
        overlap: bool,
        group: GroupSource | None,
        timeout: float | None,
        failover: bool = False,
    ) -> None:
        if not callable(code) or not hasattr(code, "__name__"):
            raise WrongTypeError(f"app.every() decorates a function, not {code!r}")
        if inspect.isgeneratorfunction(code) or inspect.isasyncgenfunction(code):
            raise WrongTypeError(f"{code.__name__} is a generator, so a call would not run it")
        if not isinstance(grace, int | float) or not 1 <= grace <= limits.PERIOD_SECONDS_MAX:
            raise ArgumentError(f"grace must be from 1 s to a year, not {grace!r}")
        if timeout is not None and not (
            isinstance(timeout, int | float) and 0 < timeout <= limits.PERIOD_SECONDS_MAX
        ):
            raise ArgumentError(f"timeout must be above 0 s and at most a year, not {timeout!r}")
        if not (group is None or isinstance(group, Group) or callable(group)):
            raise WrongTypeError(
                f"group must be a Group, or a function that makes one from a node, not {group!r}"
            )
        if failover and group is not None:
            raise ArgumentError("a job with a group has no failover: the group decides who runs it")
        self.code, self.name, self.failover = code, code.__name__, failover
        self.is_async = inspect.iscoroutinefunction(code)
        self.takes_slot = not takes(code, 0)
        if self.takes_slot and not takes(code, 1):
            raise WrongTypeError(f"{self.name} must take no argument, or one: the time of its slot")
        self.schedule, self.grace, self.group, self.timeout = schedule, grace, group, timeout
        self.runs_max = limits.RUNS_MAX if overlap else 1
