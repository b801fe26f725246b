"""Keeps the node's crash log in `data_dir`. An app that is down then stays down through a restart
of the agent, even if no other member has seen it fail."""

from __future__ import annotations

import asyncio
import json
import logging
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

from gossip._io.files import on_disk, replace_file
from gossip._io.limits import DISK_END_SECONDS
from gossip._io.tasks import in_background, shield
from gossip._runtime.remote.report_request import decode_crashes, encode_crashes
from gossip.agent.component import Component, Context

PAUSE_SECONDS = 1.0
"""The shortest time between two writes."""

_log = logging.getLogger("gossip")


class CrashFileComponent(Component):
    settings = ("data_dir",)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._path = Path(context.config.data_dir or "").expanduser() / "crashes.json"
        self._is_dirty = asyncio.Event()
        self._writing: asyncio.Future[None] | None = None
        self._has_failed = False

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        await self._load()
        self.context.crashes.on_change = self._is_dirty.set
        self._is_dirty.set()  # a worker may have failed since the node's start
        try:
            async with in_background(self._follow()):
                yield
        finally:
            if self._is_dirty.is_set():
                await self._save()

    async def _load(self) -> None:
        try:
            saved = json.loads(await on_disk(asyncio.get_running_loop(), self._path.read_bytes))
            saved_at = time.monotonic() - max(0.0, time.time() - saved["saved"])
            crashes, names = decode_crashes(saved, saved_at)
        except FileNotFoundError:
            return
        except (OSError, ValueError, LookupError, TypeError, OverflowError) as error:
            _log.warning("%s cannot be read, so earlier crashes are unknown: %s", self._path, error)
            return
        self.context.crashes.add_names(names)
        for each in crashes:
            self.context.crashes.add(each)

    async def _follow(self) -> None:
        while True:
            await self._is_dirty.wait()
            await self._save()
            await asyncio.sleep(PAUSE_SECONDS)

    async def _save(self) -> None:
        self._is_dirty.clear()
        log = self.context.crashes
        if not log.apps():
            return
        try:
            async with asyncio.timeout(DISK_END_SECONDS):
                if self._writing is not None:  # a write outlasts its cancelled caller
                    await asyncio.wait([self._writing])
                saved = {"saved": time.time(), **encode_crashes(log.latest(), log.names.values())}
                write = partial(replace_file, self._path, json.dumps(saved).encode(), 0o600, ".new")
                self._writing = on_disk(asyncio.get_running_loop(), write)
                await shield(self._writing)
            self._has_failed = False
        except OSError as error:  # includes the timeout
            if not self._has_failed:
                reason = error.strerror or "the disk does not answer"
                _log.error("%s cannot be written: %s", self._path, reason)
            self._has_failed = True
            self._is_dirty.set()
        except asyncio.CancelledError:
            self._is_dirty.set()
            raise
