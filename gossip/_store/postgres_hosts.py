"""Finds the primary in a list of PostgreSQL hosts.

libpq chooses a host by its greeting. But PgBouncer repeats the greeting of its first connection to
the server, also when that server is down or has changed its role. So a query confirms the choice.

No failure is remembered. If a former primary still accepts writes, running workers must choose the
same host as new ones.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import ExitStack, suppress
from selectors import EVENT_READ
from typing import Any, TypeAlias

import psycopg

from gossip._io import gevent_compat
from gossip._store.rows import StoreError, Unreachable

Settings: TypeAlias = dict[str, Any]
Connect: TypeAlias = Callable[[Settings], psycopg.Connection[Any]]

CONNECT_SECONDS = 8

_VARIABLES = {"host": "PGHOST", "hostaddr": "PGHOSTADDR", "port": "PGPORT"}
_IS_PRIMARY = b"SELECT NOT pg_is_in_recovery()"
_IS_WRITABLE = _IS_PRIMARY + b" AND current_setting('transaction_read_only') = 'off'"


def connect_to_primary(connect: Connect, settings: Settings) -> psycopg.Connection[Any]:
    """Tries libpq's choice, and then each host by itself. A single host gets no query.

    If none is the primary, raises the first refusal, as of a password. Without one, it raises the
    first error, in which libpq names all hosts.
    """
    if not (hosts := _listed_hosts(settings)):
        return connect(settings)
    settings = {"target_session_attrs": "read-write"} | settings
    query = _IS_WRITABLE if settings["target_session_attrs"] == "read-write" else _IS_PRIMARY
    errors = []
    for choice in {}, *(host | {"target_session_attrs": "any"} for host in hosts):
        try:
            return _confirmed(connect(settings | choice), query)
        except StoreError as error:
            errors.append(error)
    raise next((each for each in errors if not isinstance(each, Unreachable)), errors[0])


def _listed_hosts(settings: Settings) -> list[Settings]:
    """Returns the settings that select each host of a list, and nothing for a single host."""
    texts = {name: settings.get(name, os.getenv(each, "")) for name, each in _VARIABLES.items()}
    lists = {name: text.split(",") for name, text in texts.items() if "," in text}
    if lists.keys() <= {"port"}:
        return []
    rows = zip(*lists.values(), strict=False)  # libpq refuses lists of different lengths
    return [dict(zip(lists, row, strict=True)) for row in rows]


def _confirmed(db: psycopg.Connection[Any], query: bytes) -> psycopg.Connection[Any]:
    """Closes the connection, and raises Unreachable, unless the query returns true."""
    with ExitStack() as on_failure:
        on_failure.callback(db.close)
        if not _returns_true(db, query):
            raise Unreachable("none of its hosts answers as a primary that accepts writes")
        on_failure.pop_all()
    return db


def _returns_true(db: psycopg.Connection[Any], query: bytes) -> bool:
    """`execute` has no timeout, and a pooler lets a query wait minutes for its server."""
    with suppress(psycopg.Error), gevent_compat.selector() as selector:
        selector.register(db, EVENT_READ)
        db.pgconn.send_query(query)
        while db.pgconn.is_busy():
            if not selector.select(CONNECT_SECONDS):
                return False
            db.pgconn.consume_input()
        result, *_ = iter(db.pgconn.get_result, None)
        return bool(result.ntuples) and result.get_value(0, 0) == b"t"
    return False
