"""All parts of an agent, in the order in which they start: later ones use earlier ones."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager

import gossip
from gossip._text import one_line
from gossip.agent.calls import Authority
from gossip.agent.commands import Commands
from gossip.agent.data_dir import DataDirLock
from gossip.agent.dns import DNS
from gossip.agent.gateway import Gateway
from gossip.agent.handlers import Handling
from gossip.agent.http import HTTP
from gossip.agent.metrics import Metrics
from gossip.agent.own import Keys, Tags
from gossip.agent.parts import Context, Part
from gossip.agent.services import Agreement, Catalogue
from gossip.agent.tags_file import TagsFile
from gossip.agent.words import told

AROUND: tuple[type[Part], ...] = (DataDirLock, Handling)
"""They run from before the node starts until it has ended."""

BESIDE: tuple[type[Part], ...] = (
    *(Keys, Tags, TagsFile, Metrics, Commands, Catalogue, Authority, Agreement, DNS, HTTP, Gateway),
)

_log = logging.getLogger("gossip")


def made(parts: Iterable[type[Part]], context: Context, *, bare: bool = False) -> list[Part]:
    """Those that the settings ask for. Raises ConfigError if one cannot be so."""
    return [part(context) for part in parts if part.wanted(context) and (part.bare or not bare)]


@asynccontextmanager
async def running(parts: Iterable[Part]) -> AsyncIterator[None]:
    """Runs them for the time of a block."""
    async with AsyncExitStack() as until:
        for part in parts:
            await until.enter_async_context(part.running())
        yield


async def apply(parts: Iterable[Part], context: Context) -> None:
    """Lets them take over what has changed. What cannot be used stays as it was."""
    for part in parts:
        try:
            await part.apply()
        except gossip.ClosedError:
            return  # the agent ends
        except gossip.GossipError as error:
            context.reloaded = False
            _log.error("this stays as it was: %s", said(error))


def said(error: gossip.GossipError) -> str:
    """An error in one line, with the names of options."""
    return told(error) if isinstance(error, gossip.ConfigError) else one_line(str(error))
