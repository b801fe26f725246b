"""What the library and the agent log, on standard error or in a file."""

from __future__ import annotations

import json
import logging
import sys
from contextlib import suppress
from pathlib import Path, PurePath

from gossip._text import one_line
from gossip.agent.words import in_options
from gossip.errors import ConfigError

# Kinds of log records that say what an event says: the agent prints all events.
OF_MEMBERS = {"joined", "updated", "suspected", "refuted", "failed", "left", "conflict"}
TOLD_AS_EVENTS = OF_MEMBERS | {"healed", "isolated", "reached", "lagged", "silent", "answers"}


def log_to_stderr(level: str = "warning", form: str = "text") -> logging.Handler:
    """All from a level on, but for what events say as well: a fact is told once.

    form: "text" or "json".
    """
    handler = logging.StreamHandler()
    handler.addFilter(lambda each: getattr(each, "gossip_event", None) not in TOLD_AS_EVENTS)
    _install(handler, level, form, "%(levelname)s: %(message)s")
    return handler


class LogFile(logging.FileHandler):
    """A file with the time of each line, and with what events say: they are printed elsewhere.

    If it cannot be written, standard error says so once, until it can be written again.
    """

    def __init__(self, path: str | PurePath, level: str, form: str) -> None:
        """Raises ConfigError if it cannot be opened."""
        self._fails = False
        try:
            super().__init__(Path(path).expanduser(), encoding="utf-8", errors="backslashreplace")
        except OSError as error:
            raise _not_opened(path, error) from None
        _install(self, level, form, "%(asctime)s %(levelname)s: %(message)s")

    def reopen(self) -> None:
        """Goes on in a new file if the old one was renamed. Raises ConfigError, and then goes on in
        the old one."""
        try:
            new = self._open()
        except OSError as error:
            raise _not_opened(self.baseFilename, error) from None
        self.acquire()
        try:
            assert self.stream is not None
            with suppress(OSError):  # what a full disk did not take is lost
                self.stream.close()
            self.stream = new
        finally:
            self.release()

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
            with suppress(OSError):  # it may be on the same disk
                print(text, file=sys.stderr, flush=True)


def _not_opened(path: object, error: OSError) -> ConfigError:
    return ConfigError({"log_file": f"{path} cannot be opened: {error.strerror}"})


def _install(handler: logging.Handler, level: str, form: str, line: str) -> None:
    handler.setFormatter(JsonLine() if form == "json" else OneLine(line))
    logging.basicConfig(level=logging.WARNING, handlers=[handler])
    set_level(handler, level)


def set_level(handler: logging.Handler, level: str) -> None:
    handler.setLevel(level.upper())
    logging.getLogger().setLevel(level.upper())


class OneLine(logging.Formatter):
    def formatMessage(self, record: logging.LogRecord) -> str:
        return in_options(one_line(super().formatMessage(record)))


class JsonLine(logging.Formatter):
    """One JSON object a line, with the node and the kind of record where they are known."""

    def format(self, record: logging.LogRecord) -> str:
        told: dict[str, object] = {
            "time": round(record.created, 3),
            "level": record.levelname.lower(),
            "message": in_options(super().format(record)),
        }
        for name in ("gossip_node", "gossip_event"):
            if hasattr(record, name):
                told[name.removeprefix("gossip_")] = getattr(record, name)
        return json.dumps(told)
