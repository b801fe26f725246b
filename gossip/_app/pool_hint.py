"""Names a cause of timeouts that no traceback shows: the callers of a load or a function hold all
database connections, and the code that they wait for needs one."""

from __future__ import annotations

import logging
import sys

_log = logging.getLogger("gossip")

_POOL_MODULES = ("sqlalchemy.pool", "psycopg_pool", "asyncpg.pool")
_POOL_TIMEOUTS = (("sqlalchemy.exc", "TimeoutError"), ("psycopg_pool", "PoolTimeout"))

_warned: set[str] = set()


def suggest_pool_deadlock(name: str) -> None:
    """Called when a load or a call has timed out. Warns once for each name."""
    if name not in _warned and any(module in sys.modules for module in _POOL_MODULES):
        _warned.add(name)
        _log.warning(
            "%s timed out. If it uses a database, its waiting callers may hold the whole "
            "connection pool: release their connections before the call, or enlarge the pool",
            name,
        )


def suggest_if_pool_timeout(name: str, error: BaseException) -> None:
    """Called when a load or a function has raised. By default, a pool waits as long as a caller,
    so either may time out first. Django raises an error of its own from that of the pool."""
    for module, class_name in _POOL_TIMEOUTS:
        timeout = getattr(sys.modules.get(module), class_name, None)
        if timeout in (type(error), type(error.__cause__)):
            suggest_pool_deadlock(name)
