"""The text with which an exception of the user's code is reported to a caller."""

from __future__ import annotations

from gossip._app import limits
from gossip.errors import RemoteError


def text_of(error: BaseException) -> str:
    """Returns a text that can be sent, cut to `ERROR_TEXT_MAX` characters. A `RemoteError` is cut
    in the middle, because the end of its text names the original cause."""
    try:
        text = str(error).encode(errors="backslashreplace").decode()  # for lone surrogates
    except Exception as problem:
        return f"<its __str__ raised {type(problem).__name__}>"
    if isinstance(error, RemoteError) and len(text) > limits.ERROR_TEXT_MAX:
        half = limits.ERROR_TEXT_MAX // 2
        return f"{text[: half - 5]} ... {text[-half:]}"
    return text[: limits.ERROR_TEXT_MAX]
