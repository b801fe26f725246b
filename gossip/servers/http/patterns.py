"""Regular expressions that others choose. They run in an engine that takes linear time."""

from __future__ import annotations

from collections.abc import Callable

from gossip.servers.http.reading import Refusal


def searcher(pattern: str) -> Callable[[str], bool]:
    """Whether a text has the pattern in it. Raises Refusal."""
    if not pattern:
        return lambda _: True
    try:
        import re2
    except ModuleNotFoundError:
        text = "patterns need google-re2: pip install google-re2 where the agent runs"
        raise Refusal(501, text) from None
    options = re2.Options()
    options.log_errors = False
    options.max_mem = 1 << 20
    try:
        search = re2.compile(_bytes(pattern), options).search
    except re2.error:
        raise Refusal(400, f"{pattern[:100]!a} is not a valid RE2 pattern") from None
    return lambda text: search(_bytes(text)) is not None


def _bytes(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")
