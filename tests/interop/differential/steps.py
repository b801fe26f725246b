"""Steps and reads, and the random choices that they are made of.

There are few names, so that steps often meet the data of earlier ones.
"""

import json
import random
from typing import NamedTuple

AGENTS = "n1", "n2"
SERVICES = "web", "db", "api-v2"
IDS = "web", "web-1", "db:5432", "a.b"
TAGS = "v1", "Blue", "x.y"
STATUSES = "passing", "passing", "warning", "critical"
EXTERNAL_NODES = "ext", "Orders", "rds.eu"
EXTERNAL_HOST = "db.example.com"
ADDRESSES = "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4", "fd00::1", EXTERNAL_HOST
NODE_HOST = "n1.node.consul"


class Step(NamedTuple):
    """An HTTP request, or `REMEMBER key`, `WAIT seconds` or `RESTART`.

    Each pool fills in these placeholders: `<run>`, which is new for each replay; `<long>`, a text
    that exceeds a packet; the IDs `<session NAME>` and `<intention SOURCE DESTINATION>`; and a
    key's index now or at the last REMEMBER, `<index KEY>` and `<remembered KEY>`.
    """

    agent: str
    method: str
    path: str = ""
    body: object = None

    def __str__(self):
        body = "" if self.body is None else json.dumps(self.body)
        return f"{self.agent} {self.method} {self.path} {body}".strip()


class Read(NamedTuple):
    """A GET, or a query of the form `DNS NAME TYPE udp|edns|tcp`."""

    agent: str
    path: str

    @property
    def is_dns(self):
        return self.path.startswith("DNS ")

    @property
    def can_block(self):
        return not self.is_dns and not self.path.startswith("agent/")

    def __str__(self):
        return f"{self.agent} {self.path}"


class Choices(random.Random):
    """The random choices of one seed."""

    def maybe(self, probability):
        return self.random() < probability

    def some(self, **fields):
        return {name: value for name, value in fields.items() if self.maybe(0.5)}

    def subset(self, items):
        return self.sample(items, self.randrange(len(items)))

    def any_case(self, name):
        return name.upper() if self.maybe(0.1) else name

    def weighted(self, weights):
        return self.choices([*weights], weights.values())[0]


class Theme:
    """Generates the requests for one part of the API.

    state_paths: reads that together show all data of the theme.
    """

    state_paths = ()

    def __init__(self, rng, options):
        self.rng = rng
        self.options = options

    def includes(self, difference, probability=1):
        """Whether to generate a step that would show this difference."""
        return self.rng.maybe(probability) and difference not in self.options.accepted

    def first_steps(self):
        return []

    def writes(self):
        """Returns functions with their weights. Each takes an agent's name, and yields steps."""
        raise NotImplementedError

    def read(self):
        """Returns the path of a random read."""
        raise NotImplementedError
