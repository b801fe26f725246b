"""Nodes without an agent, with their services and checks."""

from ..accepted import Accepted
from ..steps import ADDRESSES, EXTERNAL_NODES, IDS, SERVICES, STATUSES, Step
from .catalog import CatalogTheme


class ExternalNodes(CatalogTheme):
    nodes = EXTERNAL_NODES

    def writes(self):
        return {self.register: 7, self.deregister: 3}

    def register(self, agent):
        rng = self.rng
        node = self._node()
        id = rng.choice(IDS)
        body = {"Node": node, "Address": rng.choice(ADDRESSES)}
        body |= rng.some(NodeMeta=rng.some(rack=rng.choice("ab")), SkipNodeUpdate=rng.maybe(0.5))
        if rng.maybe(0.8):
            name = rng.choice(SERVICES)
            if not self.includes(Accepted.RENAMED_SERVICE, 0.3):
                name = self.names.setdefault((node.lower(), id), name)
            body["Service"] = {"ID": id, "Service": name, **self.service_fields()}
        check = {"CheckID": "ping", **rng.some(Status=rng.choice(STATUSES), Notes="by cron")}
        if not self.includes(Accepted.NAMELESS_CHECK, 0.1):
            check["Name"] = "up"
        if rng.maybe(0.7) and ("Service" in body or self.includes(Accepted.ORPHAN_CHECK)):
            check |= {"CheckID": f"{id}-up", "ServiceID": id}
        body |= rng.choice([{}, {"Check": check}, {"Checks": [check]}])
        yield Step(agent, "PUT", "catalog/register", body)

    def deregister(self, agent):
        id = self.rng.choice(IDS)
        ids = self.rng.some(ServiceID=id, CheckID=self.rng.choice(["ping", f"{id}-up"]))
        if len(ids) == 2 and not self.includes(Accepted.OTHER_CHECK):
            ids["CheckID"] = f"{id}-up"
        yield Step(agent, "PUT", "catalog/deregister", {"Node": self._node(), **ids})

    def _node(self):
        node = self.rng.choice(EXTERNAL_NODES)
        return node.upper() if self.includes(Accepted.NODE_CASE, 0.1) else node
