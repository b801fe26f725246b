from logging import Logger, LogRecord
from typing import Any

def print_failure(error: BaseException, message: str) -> None:
    """Prints a message that could not be logged, and the reason, as `logging` does."""

def handle(logger: Logger, record: LogRecord | None) -> None:
    """Calls `handle` of the logger's class. Prints an exception instead of raising it."""

def make_record(
    logger: Logger, fallback: type[LogRecord], *args: Any, **kwargs: Any
) -> LogRecord | None:
    """Calls `makeRecord` of the logger's class. If that raises, returns a record of `fallback`,
    or None if `fallback` raises too."""
