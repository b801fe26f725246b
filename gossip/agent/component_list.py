"""The agent's components in start order; later ones may depend on earlier ones."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator, Iterable
from contextlib import AsyncExitStack, asynccontextmanager

import gossip
from gossip._util.text import one_line
from gossip.agent.component import Component, Context
from gossip.agent.components.catalog import CatalogComponent, CheckGraceComponent, RaftComponent
from gossip.agent.components.connect_ca import ConnectCAComponent
from gossip.agent.components.crash_file import CrashFileComponent
from gossip.agent.components.dns import DNSComponent
from gossip.agent.components.event_handlers import EventHandlersComponent
from gossip.agent.components.http import HTTPComponent
from gossip.agent.components.keys_and_tags import KeysComponent, TagsComponent
from gossip.agent.components.kubernetes import KubernetesSyncComponent, KubernetesWatchComponent
from gossip.agent.components.metrics import MetricsComponent
from gossip.agent.components.replacements import ReplacementsComponent
from gossip.agent.components.rpc import RpcComponent
from gossip.agent.components.tags_file import TagsFileComponent
from gossip.agent.components.wan_gateway import GatewayComponent
from gossip.agent.config.option_names import format_config_error
from gossip.agent.data_dir_lock import DataDirLock
from gossip.agent.kept_name import KeptNameComponent
from gossip.agent.remembered_members import RememberedMembersComponent

OUTER_COMPONENTS: tuple[type[Component], ...] = (
    DataDirLock,
    KubernetesWatchComponent,
    EventHandlersComponent,  # last, since a long wait for the node's events logs a warning
)
"""Components that start before the node and stop after it."""

INNER_COMPONENTS: tuple[type[Component], ...] = (
    KeptNameComponent,
    KeysComponent,
    TagsComponent,
    TagsFileComponent,
    CrashFileComponent,
    ReplacementsComponent,
    RememberedMembersComponent,
    MetricsComponent,
    RpcComponent,  # stops after Raft, because `gossip leave` gets its response then
    CatalogComponent,
    KubernetesSyncComponent,
    ConnectCAComponent,
    RaftComponent,
    DNSComponent,
    HTTPComponent,
    CheckGraceComponent,
    GatewayComponent,
)

_log = logging.getLogger("gossip")


def build(
    components: Iterable[type[Component]], context: Context, *, bare: bool = False
) -> list[Component]:
    """Constructs the enabled components. Raises ConfigError if a setting is invalid."""
    return [
        component(context)
        for component in components
        if component.is_enabled(context) and (component.supports_bare or not bare)
    ]


@asynccontextmanager
async def running(components: Iterable[Component]) -> AsyncIterator[None]:
    """Runs the components for the duration of the `async with` block."""
    async with AsyncExitStack() as stack:
        for component in components:
            await stack.enter_async_context(component.running())
        yield


async def apply(components: Iterable[Component], context: Context) -> None:
    """Applies reloaded settings. A component that rejects them keeps its old ones."""
    for component in components:
        try:
            await component.apply()
        except gossip.ClosedError:
            return  # the agent is stopping
        except gossip.GossipError as error:
            context.reloaded = False
            _log.error("a setting was not reloaded: %s", format_error(error))


def format_error(error: gossip.GossipError) -> str:
    """Formats an error as one line, naming flags instead of settings."""
    return (
        format_config_error(error)
        if isinstance(error, gossip.ConfigError)
        else one_line(str(error))
    )
