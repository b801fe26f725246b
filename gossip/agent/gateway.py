"""The way of an agent to other datacentres: through gateways, or as one of them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.util import find_spec
from typing import TYPE_CHECKING

import gossip
from gossip._guard import place_to_serve
from gossip._tasks import spawn
from gossip.agent.parts import FREE, Context, Part
from gossip.agent.seeds import keep_company
from gossip.agent.settings import Own
from gossip.servers.dns import Server

if TYPE_CHECKING:
    from gossip.servers.http.wan.elsewhere import Elsewhere

DEFAULT_PORT = 8302

_LABEL = "wan"
"""Keeps the pools apart, should a member of one be a seed of the other."""

_SETTINGS = {
    "bind": "wan",
    "advertise": "wan_advertise",
    "seeds": "wan_join",
    "key_file": "wan_key_file",
}
"""What the settings of its second node are called."""


def way_elsewhere(context: Context) -> Elsewhere | None:
    """None without `aiohttp`, which carries the questions. Raises ConfigError."""
    if context.elsewhere is None and find_spec("aiohttp") is not None:
        from gossip.servers.http.wan.elsewhere import OfGateway, ThroughGateways

        datacenter = context.own.datacenter
        if context.own.wan is None:
            context.elsewhere = ThroughGateways(context.node, datacenter)
        else:
            context.elsewhere = OfGateway(_node(context.node.name, context.own), datacenter)
    return context.elsewhere


def _node(name: str, own: Own) -> gossip.Node:
    """The second node of a gateway, in the pool of all gateways."""
    keyed, remedy = own.wan_key_file is not None, "give wan_key_file"
    try:
        place = place_to_serve("a gateway", own.wan or "", DEFAULT_PORT, keyed=keyed, remedy=remedy)
        config = gossip.NodeConfig.wan(
            name=f"{name}.{own.datacenter}",
            bind=str(place),
            advertise=own.wan_advertise,
            # Itself, as GOSSIP_SEEDS has those of the other pool.
            seeds=own.wan_join or ([str(place)] if place.port else ()),
            key_file=own.wan_key_file,
            plaintext=not keyed,
            label=_LABEL,
        )
        return gossip.Node.from_config(config)
    except gossip.ConfigError as error:
        problems = {_SETTINGS.get(name, name): text for name, text in error.problems.items()}
        raise gossip.ConfigError(problems) from None
    except gossip.ArgumentError as error:
        raise gossip.ConfigError({"wan": str(error)}) from None


class Gateway(Part):
    """Takes questions from other datacentres, and those of the agents here to them."""

    settings = ("wan",)

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        if context.own.http is None:
            raise gossip.ConfigError({"wan": "a gateway answers over HTTP: give http as well"})

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        from gossip.servers.http.wan.elsewhere import OfGateway
        from gossip.servers.http.wan.gateway import open_doors

        context, elsewhere = self.context, self.context.elsewhere
        assert isinstance(elsewhere, OfGateway)
        # It answers others even where the agent itself serves no DNS.
        datacenter, ready = context.own.datacenter, context.ready
        dns = Server(context.catalogue, FREE, datacenter=datacenter, ready=ready)
        async with open_doors(context.node, context.servers["http"], dns.answered, elsewhere):
            company = spawn(keep_company(elsewhere.node))
            try:
                yield
            finally:
                company.cancel()
