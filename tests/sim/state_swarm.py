"""Random pools with replicated state: what a seed draws happens to them, and a plain model says
what must come of it. `python -m tests.sim.state_swarm FIRST COUNT [STEPS]` runs many.

The model knows no messages: of each node a map of what it wrote, and of each shared key the highest
stamp that a survivor holds when the faults end. One member has no replicated state.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator
from random import Random
from typing import TYPE_CHECKING

from gossip import NodeConfig, Status
from gossip._serf.record_cursor import Cursor
from gossip._serf.record_maps import ReadCache, Writable
from gossip.errors import NoRoomError
from gossip.records import RecordChanged, RecordDeleted, RecordsSnapshot
from gossip.sim import SimulatedNode, Simulation

if TYPE_CHECKING:
    from gossip._core import RecordRow

Known = dict[tuple[str, str], bytes]
SHARED = ""
OWN_BYTES_MAX = 4_194_304


class View:
    """What one process has shown so far."""

    def __init__(self, node: SimulatedNode) -> None:
        self.cursor: Cursor = node.state.cursor()
        self.known: Known = {}
        self.stamps: dict[tuple[bytes, bytes], bytes] = {}
        self.index = 0
        self.kept = node.state
        self.kept._access.cache = ReadCache(self.kept._access.read().version)


def rows_of(node: SimulatedNode, shared: bool) -> Iterator[RecordRow]:
    """All that a node holds of the shared records, or of those of all nodes: deletions included."""
    place, more = (0, 0, 0), True
    while more:
        seen = node.state._access.read().changes(b"", shared, *place)
        assert seen is not None
        place, more, rows = seen
        yield from rows


def size_of(records: dict[str, bytes]) -> int:
    return sum(len(key) + len(value) for key, value in records.items())


class Run:
    """One pool and its model."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        size = self.random.randint(3, 9)
        self.cluster = Simulation(size + 1, seed=seed, config=NodeConfig(state=True))
        self.stranger = self.cluster[size]
        self.cluster.pool.serf_of[size] = NodeConfig()
        self.cluster.start()
        self.own: dict[str, dict[str, bytes]] = {node.name: {} for node in self.cluster.nodes[:-1]}
        self.written: set[tuple[str, str, bytes]] = set()
        self.left: set[bytes] = set()
        self.views: dict[int, View] = {}
        self.count = 0

    @property
    def nodes(self) -> list[SimulatedNode]:
        return [node for node in self.cluster.living if node is not self.stranger]

    # What happens.

    def write(self) -> None:
        node = self.one()
        for _ in range(self.random.choice((1, 1, 1, 5, 100))):
            key, value = f"k{self.random.randrange(30)}", b"%d" % self.count
            value += bytes(self.random.choice((0, 0, 0, 300, 3000)))
            self.count += 1
            if self.random.random() < 0.3:
                self.written.add((SHARED, key, value))
                node.state.shared[key] = value
            else:
                self.write_own(node, key, value)

    def fill(self) -> None:
        """Write more than a node may have."""
        node = self.one()
        for number in self.random.sample(range(30), 10):
            self.write_own(node, f"k{number}", b"%d" % self.count + bytes(500_000))
            self.count += 1

    def write_own(self, node: SimulatedNode, key: str, value: bytes) -> None:
        after = self.own[node.name] | {key: value}
        try:
            node.state[key] = value
        except NoRoomError:
            assert size_of(after) > OWN_BYTES_MAX
        else:
            self.written.add((node.name, key, value))
            self.own[node.name] = after

    def delete(self) -> None:
        node = self.one()
        for _ in range(self.random.choice((1, 1, 10))):
            key = f"k{self.random.randrange(30)}"
            node.state.pop(key, None)
            node.state.shared.pop(f"k{self.random.randrange(30)}", None)
            self.own[node.name].pop(key, None)

    def restart(self) -> None:
        node = self.one()
        if node.number == 0:
            return
        self.cluster.crash(node.number)
        self.cluster.advance(self.random.choice((0.1, 5, 60)))
        self.cluster.pool.skews[node.number] = self.random.randrange(-7200, 7200) * 10**9
        self.begin(node)

    def leave(self) -> None:
        node = self.one()
        if node.number == 0:
            return
        node.leave()
        self.left.add(node.name.encode())
        self.cluster.advance(5)
        self.cluster.crash(node.number)
        self.cluster.advance(self.random.choice((0.1, 5)))
        self.begin(node)

    def begin(self, node: SimulatedNode) -> None:
        self.views.pop(node.number, None)
        self.own[node.name] = {}
        node.start()
        node.join(0)

    def part(self) -> None:
        numbers = list(range(len(self.cluster)))
        self.random.shuffle(numbers)
        cut = self.random.randrange(1, len(numbers))
        self.cluster.partition(numbers[:cut], numbers[cut:])

    def heal(self) -> None:
        self.cluster.heal()

    def lose(self) -> None:
        self.cluster.pool.engine.network(loss=self.random.choice((0, 0, 0.1, 0.3)))

    def one(self) -> SimulatedNode:
        return self.random.choice(self.nodes)

    # What must hold.

    def look(self) -> None:
        """At any moment."""
        for node in self.nodes:
            fault = node.state._access.read().fault()
            assert fault is None, f"{node.name}: {fault}"
            view = self.views.setdefault(node.number, View(node))
            self.look_at_stamps(node, view)
            self.look_at_owners(node)
            self.look_at_kept(node, view)
            if self.random.random() < 0.5:
                self.look_at_watch(node, view)
        strange = self.stranger.stats()["messages_unknown"]
        assert strange == 0, "who does not know records was sent some"

    def look_at_stamps(self, node: SimulatedNode, view: View) -> None:
        """No record goes back to an older version, but where its owner left and began anew."""
        for shared in (False, True):
            for name, key, _, _, _, stamp in rows_of(node, shared):
                before = view.stamps.get((name, key), b"")
                anew = name in self.left and stamp[8:] != before[8:]
                if stamp:  # else only the end of a record is remembered
                    assert stamp >= before or anew, f"{node.name}: {key!r} of {name!r} went back"
                    view.stamps[name, key] = stamp

    def look_at_owners(self, node: SimulatedNode) -> None:
        """What is shown was written by its owner, who has not left, and is no more than he may."""
        assert size_of(dict(node.state)) <= OWN_BYTES_MAX, f"{node.name} wrote too much"
        found = node.state.find()
        assert {(each.owner, each.key, each.value) for each in found} <= self.written
        for owner in {each.owner for each in found}:
            status = node.status(owner)
            assert status not in (None, Status.LEFT), f"{node.name} shows records of {owner}"

    def look_at_kept(self, node: SimulatedNode, view: View) -> None:
        """What is kept of earlier looks is what the table has now."""
        pairs: tuple[tuple[Writable, Writable], ...] = (
            (view.kept, node.state),
            (view.kept.shared, node.state.shared),
        )
        for kept, anew in pairs:
            for prefix in ("", "k1", "none"):
                found = [(each, each.index) for each in anew.find(prefix)]
                assert [(each, each.index) for each in kept.find(prefix)] == found
            assert [kept.get(f"k{number}") for number in range(30)] == [
                anew.get(f"k{number}") for number in range(30)
            ]

    def look_at_watch(self, node: SimulatedNode, view: View) -> None:
        """A map built from a watch is the table, and the index only rises."""
        known = view.known
        for change in view.cursor.all():
            match change:
                case RecordsSnapshot(found):
                    known.clear()
                    known.update({(each.owner, each.key): each.value for each in found})
                case RecordChanged(record):
                    known[record.owner, record.key] = record.value
                case RecordDeleted(owner, key):
                    known.pop((owner, key), None)
        held = {(each.owner, each.key): each.value for each in node.state.find()}
        assert known == held, f"{node.name}: a watch and the table differ"
        assert node.state.index >= view.index
        view.index = node.state.index

    def stamps(self) -> dict[bytes, bytes]:
        """The highest that any survivor holds of each shared key, deletions included."""
        found: dict[bytes, bytes] = {}
        for node in self.nodes:
            for row in rows_of(node, shared=True):
                found[row[1]] = max(found.get(row[1], b""), row[5])
        return found

    def settle(self) -> None:
        """When the faults end, all come to hold the same, and that is what the model says."""
        self.cluster.pool.engine.network(loss=0)
        self.cluster.heal()
        for node in self.cluster.living[1:]:
            node.join(0)  # whose first join met a cut knows nobody
        wanted = self.stamps()
        self.cluster.wait_until(self.cluster.agreed, within=900, step=1)
        self.cluster.wait_until(self.agreed, within=60, step=1)
        self.look()
        found = self.stamps()
        assert all(found.get(key, b"") >= stamp for key, stamp in wanted.items())
        assert len({tuple(node.state.shared.find()) for node in self.nodes}) == 1
        self.cluster.advance(20)
        before = self.comparisons()
        self.cluster.advance(60)
        assert self.comparisons() == before, "nodes that hold the same still compare"

    def comparisons(self) -> int:
        return sum(node.stats()["record_comparisons"] for node in self.nodes)

    def agreed(self) -> bool:
        nodes = self.nodes
        if len({node.state._access.read().root for node in nodes}) > 1:
            return False
        return all(
            dict(node.state.of(owner.name)) == self.own[owner.name]
            for node in nodes
            for owner in nodes
        )

    def all(self, steps: int) -> None:
        common: tuple[Callable[[], None], ...] = (self.write, self.write, self.write, self.delete)
        faults = (self.restart, self.leave, self.part, self.heal, self.lose, self.fill)
        for _ in range(steps):
            self.random.choice(common if self.random.random() < 0.7 else faults)()
            self.cluster.advance(self.random.choice((0, 0.01, 0.5, 3, 20)))
            self.look()
        self.settle()


def run(seed: int, steps: int) -> None:
    try:
        Run(seed).all(steps)
    except AssertionError as error:
        error.add_note(f"again with: python -m tests.sim.state_swarm {seed} 1 {steps}")
        raise


if __name__ == "__main__":
    first, count, steps = map(int, [*sys.argv[1:], "40"][:3])
    for each in range(first, first + count):
        run(each, steps)
    print(f"{count} runs, no fault")
