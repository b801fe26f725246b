"""DNS for the services of the pool."""

from __future__ import annotations

from gossip.agent.gateway import way_elsewhere
from gossip.agent.parts import Served
from gossip.catalog.records import GATEWAY
from gossip.servers.dns import Server


class DNS(Served[Server]):
    settings, what = ("dns",), "DNS is answered"

    def made(self, place: str) -> Server:
        return Server(
            self.context.catalogue,
            place,
            datacenter=self.context.own.datacenter,
            ready=self.context.ready,
            elsewhere=self._resolve,
            thread=True,
        )

    async def _resolve(self, datacenter: str, packet: bytes, udp: bool) -> bytes | None:
        """What another datacentre answers. An agent without HTTP loads what it needs for that only
        now, if there is a gateway at all."""
        context = self.context
        if context.elsewhere is None and not context.node.state.find(GATEWAY):
            return None
        elsewhere = way_elsewhere(context)
        return None if elsewhere is None else await elsewhere.resolve(datacenter, packet, udp)
