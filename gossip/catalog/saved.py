"""Keeps registrations in a folder, so that an agent knows them after a restart: a file for each
service, and one for the checks of the whole node."""

from __future__ import annotations

import json
import logging
import os
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any, get_args

from gossip._checks import is_misplaced
from gossip._text import printable
from gossip.catalog.kinds import PID, TTL, Kind
from gossip.catalog.records import (
    Check,
    Misfit,
    Service,
    read_check,
    read_service,
    write_check,
    write_service,
)
from gossip.errors import ConfigError

AWAY_MAX = 10.0
"""After a restart within so many seconds all checks go on from what they found last."""

TRIAL_BYTES = 4096

_KINDS: dict[str, Any] = {kind.type: kind for kind in get_args(Kind)}

_log = logging.getLogger("gossip.catalog")


@dataclass(frozen=True, slots=True)
class Registration:
    """A service and its checks, or the checks of the node itself.

    Attributes:
        service: None for the node.
        kinds: the checks as they were declared, with their ids.
        last: what they found last, by their ids; of `load` only what still counts.
    """

    service: Service | None
    kinds: Sequence[Kind]
    last: Mapping[str, Check]


class Folder:
    """The files. One that cannot be read is logged, and the agent goes on.

    failing: whether the last write failed.
    """

    def __init__(self, path: Path, forbidden: Collection[str] = ()) -> None:
        """Makes the folder, which others cannot read: checks may have passwords.

        Args:
            path: the folder.
            forbidden: types of checks that may not run any more.

        Raises:
            ConfigError: the folder cannot be made, for another reason than a full disk.
        """
        self._path = path
        self._forbidden = forbidden
        self._away = 0.0
        self._told = self.failing = False
        try:
            path.mkdir(0o700, parents=True, exist_ok=True)
            self._away = time.time() - path.stat().st_mtime
        except OSError as error:
            if is_misplaced(error):
                raise ConfigError({"data_dir": f"{path}: {error.strerror}"}) from None
            self._tell("services", error)

    def touch(self) -> None:
        """Tells the next process that this one still lives. After a write that failed it tries
        whether there is room again, as the next one may be far away."""
        with suppress(OSError):
            os.utime(self._path)
            if self.failing:
                trial = self._path / "trial.new"
                trial.write_bytes(bytes(TRIAL_BYTES))
                trial.unlink()
                self.failing = False

    def save(self, id: str, registration: Registration) -> None:
        """Writes what has changed by itself, such as a status. On a full disk the log says once
        that it could not. id: of the service; empty for the node."""
        try:
            self.draft(id, registration)
        except OSError as error:
            self._tell(id or "checks", error)
        else:
            self.keep(id)

    def _tell(self, what: str, error: OSError) -> None:
        if not self._told:
            text = (
                "%s cannot be written: after a restart the registration of %s will be out of "
                "date: %s"
            )
            _log.error(text, self._path, printable(what), error.strerror)
        self._told = self.failing = True

    def draft(self, id: str, registration: Registration) -> None:
        """Writes a registration beside the one that counts until `keep`. Raises OSError."""
        service = registration.service
        checks = [_written(kind, registration.last[kind.id]) for kind in registration.kinds]
        told = {
            "ID": id,
            "Service": None if service is None else write_service(service).decode(),
            "Checks": checks,
        }
        new = self._file(id).with_suffix(".new")
        self._path.mkdir(0o700, parents=True, exist_ok=True)
        try:
            with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w") as written:
                json.dump(told, written)
        except OSError:
            self.failing = True
            new.unlink(missing_ok=True)
            raise

    def keep(self, id: str) -> None:
        """From now on the draft counts."""
        file = self._file(id)
        try:
            file.with_suffix(".new").replace(file)
        except OSError as error:
            self._tell(id or "checks", error)
        else:
            self._told = self.failing = False

    def remove(self, id: str) -> None:
        try:
            self._file(id).unlink(missing_ok=True)
        except OSError as error:
            self._tell(id, error)

    def load(self) -> Iterator[Registration]:
        """All that were saved."""
        for file in sorted(self._path.glob("*.json")):
            try:
                yield self._read(json.loads(file.read_bytes()))
            except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
                _log.warning("%s is left out: %s", file, printable(f"{error}"))

    def _read(self, told: Any) -> Registration:
        service, kinds, last = told["Service"], [], {}
        for each in told["Checks"]:
            kind: Kind = _KINDS[each["Type"]](**each["Given"])
            fault = ""
            if kind.type in self._forbidden:
                fault = f"a {kind.type} check is not allowed"
            if isinstance(kind, PID) and each["Began"] != _began(kind.pid):
                fault = f"its process {kind.pid} has ended"
            if fault and service is not None:  # without the check it would seem to pass
                raise Misfit(fault)
            if fault:
                _log.warning("check %s is left out: %s", printable(kind.id), fault)
                continue
            kinds.append(kind)
            if self._away < max(AWAY_MAX, kind.seconds if isinstance(kind, TTL) else 0.0):
                last[kind.id] = read_check(kind.id, each["Last"].encode())
        if service is not None:
            service = read_service(told["ID"], service.encode())
        return Registration(service, kinds, last)

    def _file(self, id: str) -> Path:
        return self._path / f"{sha256(id.encode()).hexdigest()[:32]}.json"


def _written(kind: Kind, last: Check) -> dict[str, Any]:
    return {
        "Type": kind.type,
        "Given": asdict(kind),
        "Last": write_check(last).decode(),
        "Began": _began(kind.pid) if isinstance(kind, PID) else None,
    }


def _began(pid: int) -> str | None:
    """When a process began: another one can have its number later."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19]
    except OSError:
        return None
