"""Keeps passwords and keys out of error reports, which show the variables of each frame."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, TypeVar, cast

from gossip.errors import ConfigError

F = TypeVar("F", bound=Callable[..., Any])


def hides_settings(function: F) -> F:
    """Decorates a function that has raw settings, or the environment, in its variables. The
    traceback of its ConfigError ends at the caller; the message names the wrong setting."""

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        try:
            return function(*args, **kwargs)
        except ConfigError as error:
            if error.__suppress_context__:
                error.__context__ = None
            error.__traceback__ = None
            raise
        finally:
            del args, kwargs

    return cast("F", call)
