"""Datadog's ddtrace, which sets a handler for SIGTERM when it is imported.

That handler flushes the traces, and then calls the previous handler. If there was no previous
handler, it kills the process.
"""

from __future__ import annotations

import inspect

_MODULE = "ddtrace.internal.utils.signals"


def kills_process(handler: object) -> bool:
    """Whether this is a chain of ddtrace's handlers that ends in the signal's default action."""
    while inspect.isfunction(handler) and handler.__module__ == _MODULE:
        if handler.__name__ == "_raise_default":
            return True
        handler = inspect.getclosurevars(handler).nonlocals.get("old_signal")
    return False
