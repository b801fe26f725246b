"""`KeyHeap` beside a plain dict."""

import random
from math import inf

import pytest

from gossip._app.functions.key_heap import KeyHeap


@pytest.mark.parametrize("keys", [3, 300])
def test_the_first_key_is_the_earliest_and_the_heap_stays_small(keys):
    rng, heap, times = random.Random(1), KeyHeap(), {}
    for _ in range(10_000):
        key, choice = b"%d" % rng.randrange(keys), rng.random()
        if choice < 0.8:
            times[key] = rng.randrange(1000)
            heap.set(key, times[key])
        elif choice < 0.97:
            times.pop(key, None)
            heap.discard(key)
        elif times:
            while (key := heap.peek()) is None:
                pass
            assert heap.first == min(times.values()) == times.pop(key)
            heap.discard(key)
        assert heap.first <= min(times.values()) if times else heap.first == inf
        assert len(heap) == len(times)


def test_outdated_items_do_not_pile_up():
    heap = KeyHeap()
    for moment in range(10_000, 0, -1):
        heap.set(b"k", moment)
    assert len(heap._heap + heap._old_heap) < 100


def test_no_single_change_moves_many_items():
    heap, keys = KeyHeap(), [b"%d" % number for number in range(600)]
    for moment, key in enumerate(keys):
        heap.set(key, moment)
    for key in keys[:0:-1]:
        before = {*map(id, held := heap._heap + heap._old_heap)}
        heap.discard(key)
        assert sum(id(item) not in before for item in heap._heap) <= 8
        assert (heap.first, heap.peek()) == (0, keys[0])
    assert len(held) < 100
