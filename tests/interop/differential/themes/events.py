"""User events, with filters for their recipients."""

from ..accepted import Accepted
from ..steps import AGENTS, TAGS, Step, Theme

NAMES = "<run>-deploy", "<run>-flush"
FILTERS = "", "", "?node=n1", "?node=n[2-3]", "?service=cron", "?service=cr&tag=v1"


class Events(Theme):
    state_paths = tuple(f"event/list?name={name}" for name in NAMES)

    def first_steps(self):
        """An agent applies a filter when the event arrives, so these services must not change."""
        for agent in self.rng.sample(AGENTS, self.rng.randint(1, 2)):
            id = "job" if self.includes(Accepted.EVENT_BY_ID) else "cron"
            body = {"ID": id, "Name": "cron", "Tags": self.rng.subset(TAGS)}
            yield Step(agent, "PUT", "agent/service/register", body)

    def writes(self):
        return {self.fire: 1}

    def read(self):
        return self.rng.choice(self.state_paths)

    def fire(self, agent):
        choice = self.rng.choice
        yield Step(agent, "PUT", f"event/fire/{choice(NAMES)}{choice(FILTERS)}", choice(["", "v7"]))
