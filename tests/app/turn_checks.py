"""For the random stories: checks that the calls of serial functions for one key never overlap."""

from collections import defaultdict
from contextlib import contextmanager

from gossip._app.functions import turns


class TurnChecker:
    """Records the turns of all workers.

    Attributes:
        began: the numbers of the calls that have begun.
        is_exclusive: False allows overlaps between workers, as in a partition. Those in one worker
            are never allowed.
    """

    def __init__(self):
        self.began, self.is_exclusive = set(), True
        self._running, self._overlaps = defaultdict(dict), []

    @contextmanager
    def turn(self, worker, key, number):
        running = self._running[key]
        for other, its_worker in running.items():
            if its_worker is worker or (self.is_exclusive and its_worker.host.running):
                self._overlaps.append(f"{other} in {its_worker.name}, {number} in {worker.name}")
        self.began.add(number)
        running[number] = worker
        try:
            yield
        finally:
            del running[number]

    def check(self, refused):
        assert not self._overlaps, f"overlap: {self._overlaps[:3]}"
        assert not (ran := self.began.intersection(refused)), f"a refused call ran: {ran}"


def take_no_turns(patch):
    def allow_many(self):
        turns.KeySemaphore.__init__(self, 1000)
        self.unstarted = None

    patch(turns.Turns, "__init__", allow_many)
