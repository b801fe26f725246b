"""Intentions: by ID, by their names, and as config entries."""

from urllib.parse import quote

from ..accepted import Accepted
from ..steps import SERVICES, Step, Theme

PATH = "connect/intentions"
SOURCES = *SERVICES, "*"
DESTINATIONS = "db", "web", "*"
FILTERS = "SourceName == web", "Action == deny", "Meta.by == ops", 'SourcePeer == ""'


class Intentions(Theme):
    state_paths = (PATH,)

    def __init__(self, rng, options):
        super().__init__(rng, options)
        self._uses_ids = rng.maybe(0.5)  # Consul does not mix writes by ID with the others

    def writes(self):
        if self._uses_ids:
            return {self.create: 5, self.update_by_id: 3, self.delete_by_id: 2}
        return {self.put: 5, self.delete: 2, self.put_entry: 2, self.delete_entry: 1}

    def read(self):
        choice = self.rng.choice
        paths = [
            f"{PATH}/check?source={choice(SERVICES)}&destination={choice(SERVICES)}",
            f"{PATH}/match?by={choice(['source', 'destination'])}&name={choice(SERVICES)}",
            f"{PATH}?filter={quote(choice(FILTERS))}",
            self._exact_path(),
            "config/service-intentions/db",
        ]
        return choice(paths)

    def create(self, agent):
        yield Step(agent, "POST", PATH, self._body(*self._names()))

    def update_by_id(self, agent):
        source, destination = self._names()
        body = self._body(source, destination)
        if self.includes(Accepted.RENAMED_INTENTION, 0.3):
            body["SourceName"] = self.rng.choice(SERVICES)
        yield Step(agent, "PUT", f"{PATH}/<intention {source} {destination}>", body)

    def delete_by_id(self, agent):
        source, destination = self._names()
        yield Step(agent, "DELETE", f"{PATH}/<intention {source} {destination}>")

    def put(self, agent):
        yield Step(agent, "PUT", self._exact_path(), self._rule())

    def delete(self, agent):
        yield Step(agent, "DELETE", self._exact_path())

    def put_entry(self, agent):
        body = {"Kind": "service-intentions", "Name": self.rng.choice(DESTINATIONS)}
        body["Sources"] = [{"Name": name, **self._rule()} for name in self.rng.subset(SOURCES)]
        yield Step(agent, "PUT", "config", body)

    def delete_entry(self, agent):
        yield Step(agent, "DELETE", f"config/service-intentions/{self.rng.choice(DESTINATIONS)}")

    def _names(self):
        return self.rng.choice(SOURCES), self.rng.choice(DESTINATIONS)

    def _exact_path(self):
        source, destination = self._names()
        return f"{PATH}/exact?source={source}&destination={destination}"

    def _rule(self):
        return {"Action": self.rng.choice(["allow", "deny"]), **self.rng.some(Description="why")}

    def _body(self, source, destination):
        names = {"SourceName": source, "DestinationName": destination}
        return names | self._rule() | self.rng.some(Meta={"by": "ops"})
