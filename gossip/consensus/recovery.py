"""When most servers of a group are lost for good, one that is left becomes a new group."""

from __future__ import annotations

import json
import os
import subprocess
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path, PurePath

from gossip._plain import Plain
from gossip.consensus.engine import find
from gossip.consensus.errors import EngineError
from gossip.consensus.fences import FENCE_MARGIN


@dataclass(frozen=True, slots=True)
class Remains(Plain):
    """What the folder of a server holds.

    Attributes:
        group: the id of its group.
        voters: how many servers voted in it.
        index: the last entry of its log.
        term: Raft's term of that entry. Of several folders, the one with the highest term has most;
            the index decides only between equal terms. A deposed leader can have a longer log.
        newest: when that entry was written, as text; empty if it is not known.
    """

    group: str
    voters: int
    index: int
    term: int
    newest: str


def look(folder: str | PurePath, *, recover: bool = False, margin: int = FENCE_MARGIN) -> Remains:
    """Looks into the folder of an engine that does not run. recover: makes it a group of its own,
    whose fencing tokens are higher by `margin`.

    Raises EngineError: no engine is installed, or the folder cannot be used.
    """
    order = [find(), "recover" if recover else "look", str(folder)]
    if recover and margin:
        order.append(str(margin))
    done = subprocess.run(
        order, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if "not by hand" in done.stderr:  # what an engine says to an argument that it does not know
        raise EngineError(
            "this Raft engine is too old to raise fencing tokens: update gossip-raft, or give "
            "--margin 0 if nothing checks them; nothing was changed"
        )
    if "used by another engine" in done.stderr:
        raise EngineError(f"folder {folder} is in use: stop its agent first; nothing was changed")
    if done.returncode:
        raise EngineError(done.stderr.strip() or f"the engine ended with {done.returncode}")
    if recover and os.geteuid() == 0:
        _give_back(Path(folder))
    found = json.loads(done.stdout)
    when = datetime.fromisoformat(found["newest"][:19])
    found["newest"] = when.isoformat(" ") if when.year > 1 else ""
    return Remains(**found)


def _give_back(folder: Path) -> None:
    """What root has just written there belongs to the owner of the folder: the agent may run as
    another user, and must be able to delete it."""
    owner = folder.stat()
    for path in folder.rglob("*"):
        os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)
