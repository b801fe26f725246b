"""Keeps the tags of `gossip tags` over a restart, in the file that Serf's agent has for them."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePath

import gossip
from gossip._io.files import on_disk, replace_file
from gossip._serf.tags import encode_tags
from gossip._tasks import spawn
from gossip._text import one_line
from gossip.agent.parts import Part

RETRY_SECONDS = 1.0

_log = logging.getLogger("gossip")


def with_saved_tags(config: gossip.Config, file: str | PurePath | None) -> gossip.Config:
    """Adds the tags of the file; those of the settings win. A damaged file must not keep the agent
    out of its pool."""
    if not file or not isinstance(config, gossip.NodeConfig):
        return config
    try:
        saved = json.loads(Path(file).expanduser().read_bytes()) or {}  # Serf writes `null`
        both = replace(config, tags={**saved, **config.tags})
        encode_tags(both.tags)  # they may be too long together
    except FileNotFoundError:
        return config
    except (OSError, ValueError, TypeError, RecursionError) as error:
        _log.warning("the tags in %s are left out: %s", file, one_line(str(error)))
        return config
    return both


class TagsFile(Part):
    """Writes only tags that no setting names: else a tag would outlive its setting."""

    settings = ("tags_file",)
    _written: Mapping[str, str] | None  # None: the last write failed

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        self._written = self._tags()
        events = self.context.node.events(gossip.MemberUpdated)
        following = spawn(self._follow(events))
        try:
            yield
        finally:
            events.close()
            await following
            await self._write()  # events that are merged come late

    def _tags(self) -> Mapping[str, str]:
        given = self.context.given.get("tags", {})
        return {name: text for name, text in self.context.node.tags.items() if name not in given}

    async def _follow(self, events: gossip.Subscription[gossip.MemberUpdated]) -> None:
        with suppress(gossip.StateError):  # the subscription has ended
            while True:
                with suppress(gossip.TimeoutExpired):
                    await events.get(timeout=RETRY_SECONDS if self._written is None else None)
                await self._write()

    async def _write(self) -> None:
        tags, path = self._tags(), Path(self.context.own.tags_file or "").expanduser()
        if tags == self._written:
            return
        data = json.dumps(tags, indent=2, sort_keys=True).encode()
        try:
            await on_disk(
                asyncio.get_running_loop(), partial(replace_file, path, data, 0o600, ".new")
            )
        except OSError as error:
            if self._written is not None:
                text = "%s cannot be written, so it has old tags: %s; the agent keeps trying"
                _log.error(text, path, error.strerror)
            self._written = None
        else:
            if self._written is None:
                _log.info("%s has the present tags again", path)
            self._written = tags
