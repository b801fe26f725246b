"""Log handlers and formatters of the agent, for standard error or a file."""

from __future__ import annotations

import json
import logging
import sys
from contextlib import suppress
from pathlib import Path, PurePath

from gossip._util.text import one_line
from gossip.errors import ConfigError

# Log records that duplicate an event. The agent already prints all events.
MEMBER_EVENTS = {"joined", "updated", "suspected", "refuted", "failed", "left", "conflict"}
PRINTED_AS_EVENTS = MEMBER_EVENTS | {"healed", "isolated", "reached", "lagged", "silent", "answers"}


def log_to_stderr(level: str = "warning", form: str = "text") -> logging.Handler:
    """Logs to standard error from `level` up, except records that duplicate events.

    form: "text" or "json".
    """
    handler = logging.StreamHandler()
    handler.addFilter(lambda each: getattr(each, "gossip_event", None) not in PRINTED_AS_EVENTS)
    _install(handler, level, form, "%(levelname)s: %(message)s")
    return handler


class LogFile(logging.FileHandler):
    """Logs to a file, with timestamps, and including the records that duplicate events.

    A write error is reported on standard error once, until a write succeeds again.
    """

    def __init__(self, path: str | PurePath, level: str, form: str) -> None:
        """Raises ConfigError if it cannot be opened."""
        self._fails = False
        try:
            super().__init__(Path(path).expanduser(), encoding="utf-8", errors="backslashreplace")
        except OSError as error:
            raise _open_error(path, error) from None
        _install(self, level, form, "%(asctime)s %(levelname)s: %(message)s")

    def reopen(self) -> None:
        """Reopens the file after log rotation. On failure, raises ConfigError and keeps the old
        file open."""
        try:
            new = self._open()
        except OSError as error:
            raise _open_error(self.baseFilename, error) from None
        assert self.lock is not None
        assert self.stream is not None
        with self.lock:
            with suppress(OSError):  # on a full disk, buffered lines are lost
                self.stream.close()
            self.stream = new

    def flush(self) -> None:
        super().flush()
        self._fails = False

    def handleError(self, record: logging.LogRecord) -> None:
        error = sys.exc_info()[1]
        if not isinstance(error, OSError):
            super().handleError(record)
        elif not self._fails:
            self._fails = True
            text = f"ERROR: the log {self.baseFilename} cannot be written: {error.strerror}"
            with suppress(OSError):  # standard error may be on the same disk
                print(text, file=sys.stderr, flush=True)


def _open_error(path: object, error: OSError) -> ConfigError:
    return ConfigError({"log_file": f"{path} cannot be opened: {error.strerror}"})


def _install(handler: logging.Handler, level: str, form: str, line: str) -> None:
    handler.setFormatter(JsonFormatter() if form == "json" else OneLineFormatter(line))
    logging.basicConfig(level=logging.WARNING, handlers=[handler])
    set_level(handler, level)


def set_level(handler: logging.Handler, level: str) -> None:
    handler.setLevel(level.upper())
    logging.getLogger().setLevel(level.upper())


class OneLineFormatter(logging.Formatter):
    def formatMessage(self, record: logging.LogRecord) -> str:
        return one_line(super().formatMessage(record))


class JsonFormatter(logging.Formatter):
    """Formats a record as one line of JSON, with its node and event type if it has them."""

    def format(self, record: logging.LogRecord) -> str:
        fields: dict[str, object] = {
            "time": round(record.created, 3),
            "level": record.levelname.lower(),
            "message": super().format(record),
        }
        for name in ("gossip_node", "gossip_event"):
            if hasattr(record, name):
                fields[name.removeprefix("gossip_")] = getattr(record, name)
        return json.dumps(fields)
