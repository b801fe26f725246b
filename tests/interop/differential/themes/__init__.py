"""Turns a seed into steps and reads. Each module generates those for one part of the API."""

from typing import NamedTuple

from ..steps import AGENTS, Choices, Read, Step
from .events import Events
from .external_nodes import ExternalNodes
from .intentions import Intentions
from .keys import Keys
from .services import Services

STEPS = 40
READS = 16
THEMES = {
    "services": [Services],
    "external": [ExternalNodes],
    "keys": [Keys],
    "intentions": [Intentions],
    "events": [Events],
    "mixed": [Services, ExternalNodes, Keys, Intentions, Events],
}
ROTATION = *THEMES, "services", "keys"


class Scenario(NamedTuple):
    """state_reads: show all data at all agents. No step begins before they agree."""

    theme: str
    steps: list[Step]
    state_reads: list[Read]
    reads: list[Read]


def generate(seed, options):
    rng = Choices(seed)
    name = options.theme or ROTATION[seed % len(ROTATION)]
    themes = [theme(rng, options) for theme in THEMES[name]]
    restarts = options.slow and Events not in THEMES[name]  # no agent stores its events
    steps = [step for theme in themes for step in theme.first_steps()]
    while len(steps) < STEPS:
        write = rng.weighted(rng.choice(themes).writes())
        steps += write(rng.choice(AGENTS))
        if restarts and rng.maybe(0.04):
            steps.append(Step(rng.choice(AGENTS), "RESTART"))
    state = {Read(agent, path) for agent in AGENTS for each in themes for path in each.state_paths}
    reads = {Read(rng.choice(AGENTS), rng.choice(themes).read()) for _ in range(READS)}
    return Scenario(name, steps, sorted(state), sorted(reads - state))
