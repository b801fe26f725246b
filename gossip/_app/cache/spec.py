"""Validates and holds the arguments of `App.cache`."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any

from gossip._app.cache.keys import Keys
from gossip._app.values.codec import Codec, annotations_of
from gossip.config import HOUR
from gossip.errors import ArgumentError, WrongTypeError


class CacheSpec:
    """See `App.cache` for the arguments.

    Attributes:
        value: the codec of the values. None without `at_owner`, because values are then not sent.
    """

    def __init__(
        self,
        code: Callable[..., Any],
        ttl: float,
        size: int,
        timeout: float,
        at_owner: bool,
        threads: int | None,
    ) -> None:
        if not callable(code) or not hasattr(code, "__name__"):
            raise WrongTypeError(f"app.cache() decorates a function, not {code!r}")
        self.code, self.name = code, code.__name__
        if inspect.isgeneratorfunction(code) or inspect.isasyncgenfunction(code):
            raise WrongTypeError(f"{self.name} is a generator, but a key has one value")
        if not isinstance(ttl, int | float) or not ttl > 0:
            raise ArgumentError(f"ttl must be seconds above 0, not {ttl!r}")
        if not isinstance(size, int) or size < 1:
            raise ArgumentError(f"size must be a number of values, at least 1, not {size!r}")
        if not isinstance(timeout, int | float) or not 0 < timeout <= 24 * HOUR:
            raise ArgumentError(f"timeout must be above 0 and at most a day, not {timeout!r}")
        if not (threads is None or (type(threads) is int and threads > 0)):
            raise ArgumentError(f"threads must be a number, at least 1, not {threads!r}")
        self.threads = threads
        self.ttl, self.size, self.timeout = float(ttl), size, float(timeout)
        self.is_async = inspect.iscoroutinefunction(code)
        if threads and self.is_async:
            raise ArgumentError(f"threads needs a plain function, but {self.name} is async")
        self.keys = Keys(code)
        self.value = None
        if at_owner:
            self.value = Codec(
                annotations_of(code, "return")["return"], f"the value of {self.name}"
            )
