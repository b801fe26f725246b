"""What the setting `store` means, and how the label of a pool becomes part of each space."""

from __future__ import annotations

from functools import lru_cache
from urllib.parse import quote, unquote

from gossip._store.engine import SqlEngine
from gossip._store.rows import StoreError
from gossip._util.packages import install_hint
from gossip._util.validation import STORE_SCHEMES


def engine_name(location: str) -> str:
    return "postgresql" if location.startswith(STORE_SCHEMES) else "sqlite"


def without_password(location: str) -> str:
    """Leaves out the user and the parameters of a URL that `store_problem` has accepted."""
    if engine_name(location) == "sqlite":
        return location
    scheme, _, rest = location.partition("://")
    return f"{scheme}://{rest.rpartition('@')[2].partition('?')[0]}"


def connect(location: str, create: bool, client: str = "") -> SqlEngine:
    """Blocks. This or `prepare` raises StoreError if there is no store and `create` is false.

    `client` is a word that all connections of one node have in common, and no others.
    """
    if engine_name(location) == "sqlite":
        from gossip._store.sqlite import SQLite

        return SQLite(location, create)
    try:
        from gossip._store.postgres import PostgreSQL
    except ImportError:
        raise StoreError(f"it needs psycopg: {install_hint('postgres')}") from None
    return PostgreSQL(location, create, client)


@lru_cache(maxsize=1024)
def full_space(label: str, space: str) -> str:
    """Percent-encoding makes the name ASCII, so that every database can hold and sort it."""
    return f"{quote(label, '', errors='surrogatepass')}/{quote(space, errors='surrogatepass')}"


def split_space(full: str) -> tuple[str, str]:
    """Returns the label and the space."""
    label, _, space = full.partition("/")
    return unquote(label, errors="surrogatepass"), unquote(space, errors="surrogatepass")
