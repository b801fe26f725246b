"""Lets an agent without `--name` keep its name across restarts, in its data folder.

The node that has the `bind` port gets the host name, and the others append their ports. Beside
workers, an agent's port changes at each start, and a worker may get its former one. So the agent
appends a suffix that no port can be. It saves that name, and keeps it on the `bind` port too.

A saved name counts only under the same host name, because machines may be clones of one image.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePath

import gossip
from gossip._io.env_defaults import NameWithSuffix
from gossip._io.files import on_disk, replace_file
from gossip._io.limits import DISK_END_SECONDS
from gossip.agent.component import Component

_SUFFIX_DIGITS = 6  # one more than a port has

_log = logging.getLogger("gossip")


def with_kept_name(config: gossip.Config, data_dir: str | PurePath | None) -> gossip.Config:
    """Returns the configuration with the agent's name, unless the user has given one."""
    if not data_dir or config.name is not None or os.environ.get("GOSSIP_NAME", "").strip():
        return config
    if saved := _read(_path_in(data_dir)):
        return replace(config, name=saved)
    name = NameWithSuffix(socket.gethostname())
    # Not from the folder's path: containers that share the host's name may each have `/data`.
    name.suffix = os.urandom(_SUFFIX_DIGITS // 2).hex()
    return replace(config, name=name)


class KeptNameComponent(Component):
    """Saves the name if it has a suffix."""

    supports_bare = True
    settings = ("data_dir",)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        path, name = _path_in(self.context.config.data_dir or ""), self.context.node.name
        if _has_suffix(name):
            try:
                async with asyncio.timeout(DISK_END_SECONDS):
                    await on_disk(asyncio.get_running_loop(), partial(_write, path, name))
            except OSError as error:  # includes the timeout
                reason = error.strerror or "the disk does not answer"
                _log.error("%s cannot be written: %s", path, reason)
        yield


def _path_in(data_dir: str | PurePath) -> Path:
    return Path(data_dir).expanduser() / "name"


def _has_suffix(name: str) -> bool:
    host = re.escape(socket.gethostname())
    return bool(re.fullmatch(f"{host}-[0-9a-f]{{{_SUFFIX_DIGITS}}}", name))


def _read(path: Path) -> str | None:
    try:
        name = path.read_text("utf-8", "replace").strip()
    except FileNotFoundError:
        return None
    except OSError as error:
        _log.warning("%s cannot be read, so the agent's name may change: %s", path, error.strerror)
        return None
    return name if _has_suffix(name) else None


def _write(path: Path, name: str) -> None:
    if _read(path) != name:
        replace_file(path, f"{name}\n".encode(), 0o600, ".new")
