"""What a peer understands beyond the messages of 0.4.0, according to its `hello`."""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum, auto


class Capability(StrEnum):
    """The values in `Peer.capabilities`."""

    PROTOCOL_2 = auto()  # `K.owners.status`, `job.slots`, `job.history`, and a second `hello`
    COMPARE_MEMBERS = auto()  # `K.owners.compare`, `K.owners.failed`, and statuses without a list
    COMPARE_TASKS = auto()  # `task.compare`
    INCOMPLETE_KEYS = auto()  # `function.keys.incomplete`
    END_OF_CALLS = auto()  # `function.end`


def capabilities_of(hello: Mapping[str, object]) -> frozenset[Capability]:
    tasks = hello.get("task")
    announced = {
        Capability.PROTOCOL_2: "protocol" in hello,
        Capability.COMPARE_MEMBERS: "compares" in hello,
        Capability.COMPARE_TASKS: isinstance(tasks, dict) and "starts_in" in tasks,
        Capability.INCOMPLETE_KEYS: "function.scan" in hello,
        Capability.END_OF_CALLS: "ends" in hello,
    }
    return frozenset(each for each in Capability if announced[each])
