"""The agents' own services, checks and maintenance."""

from ..accepted import Accepted
from ..steps import AGENTS, IDS, SERVICES, STATUSES, Step
from .catalog import CatalogTheme


class Services(CatalogTheme):
    nodes = AGENTS

    def __init__(self, rng, options):
        super().__init__(rng, options)
        self._check_ids = {agent: ["disk"] for agent in AGENTS}

    def writes(self):
        return {
            self.register: 36,
            self.deregister: 8,
            self.add_check: 10,
            self.remove_check: 7,
            self.report: 15,
            self.update: 8,
            self.maintain: 12,
            self.let_ttl_expire: 4 if self.options.slow else 0,
        }

    def register(self, agent):
        rng = self.rng
        id = self._id()
        name = rng.any_case(rng.choice(SERVICES))
        former = self.names.get((agent, id), name)
        name = self.names[agent, id] = former if rng.maybe(0.7) else name
        body = {"ID": id, "Name": name, **self.service_fields(), **self._checks(agent, id)}
        if rng.maybe(0.1):
            body |= {"Connect": {"Native": True}, "Port": 443}
        replace = rng.maybe(0.3) or (name != former and not self.includes(Accepted.RENAMED_SERVICE))
        if replace and not self.includes(Accepted.REPLACED_MAINTENANCE):
            yield Step(agent, "PUT", f"agent/service/maintenance/{id}?enable=false")
        query = "?replace-existing-checks=true" if replace else ""
        yield Step(agent, "PUT", f"agent/service/register{query}", body)

    def deregister(self, agent):
        yield Step(agent, "PUT", f"agent/service/deregister/{self._id()}")

    def add_check(self, agent):
        id = self._id()
        ids = {"ID": f"{id}-extra", "ServiceID": id} if self.rng.maybe(0.7) else {"ID": "disk"}
        self._check_ids[agent].append(ids["ID"])
        yield Step(agent, "PUT", "agent/check/register", {"Name": "extra", **self._check(), **ids})

    def remove_check(self, agent):
        yield Step(agent, "PUT", f"agent/check/deregister/{self._recent_check(agent)}")

    def report(self, agent):
        verb = self.rng.choice(["pass", "pass", "warn", "fail"])
        query = self.rng.choice(["", "?note=hi"])
        yield Step(agent, "PUT", f"agent/check/{verb}/{self._recent_check(agent)}{query}")

    def update(self, agent):
        body = {"Status": self.rng.choice(STATUSES), **self.rng.some(Output="lag 3")}
        yield Step(agent, "PUT", f"agent/check/update/{self._recent_check(agent)}", body)

    def maintain(self, agent):
        path = f"service/maintenance/{self._id()}" if self.rng.maybe(0.67) else "maintenance"
        enable = self.rng.choice(["true&reason=disk", "false", "false"])
        yield Step(agent, "PUT", f"agent/{path}?enable={enable}")

    def let_ttl_expire(self, agent):
        id = self._id()
        body = {"Name": f"{id}-short", "ServiceID": id, "TTL": "2s", "Status": "passing"}
        yield Step(agent, "PUT", "agent/check/register", body)
        yield Step(agent, "WAIT", "3")

    def _id(self):
        id = self.rng.choice(IDS)
        return id.upper() if self.includes(Accepted.ID_CASE, 0.05) else id

    def _recent_check(self, agent):
        return self.rng.choice(self._check_ids[agent][-3:])

    def _check(self):
        notes = self.rng.choice(["see the wiki", "restart it", "<long>"])
        fields = self.rng.some(Status=self.rng.choice(STATUSES), Notes=notes, Name="alive")
        if self.options.slow and not self.includes(Accepted.FIRST_STATUS):
            fields.pop("Status", None)
        return {"TTL": "1h", **fields}

    def _checks(self, agent, id):
        """Returns the fields of a registration that define its checks."""
        if self.rng.maybe(0.3):
            return self.rng.choice([{}, {}, {"Check": {}}, {"Check": None}])
        given_id = "disk" if self.includes(Accepted.MOVED_CHECK, 0.2) else f"{id}-ttl"
        one = {"Check": self._check()}
        several = {"Checks": [self._check(), self._check()]}
        if self.includes(Accepted.CHECK_AND_CHECKS, 0.5):
            several |= one
        forms = [
            *[(f"service:{id}", one)] * 3,
            (given_id, {"Check": self._check() | {"CheckID": given_id}}),
            (f"service:{id}:2", several),
        ]
        check_id, fields = self.rng.choice(forms)
        self._check_ids[agent].append(check_id)
        return fields
