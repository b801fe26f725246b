"""Compares the balancer's choice with a random one, in a queueing model without a network.

Callers share nothing, and no request is retried. A request is bad if it meets the error of a sick
instance, or takes 1 s longer than its own work, or leaves the healthy instance of its key. The p99
is that of the delay.

tests/catalog/test_choice_model.py requires that no row has more bad requests than the random
choice, and that no row without a fault has over 1.2 times its p99. The row of a hot key is the
exception, because one instance gets more than the mean load: it may have 20 % bad requests, and
twice that p99.
"""

from __future__ import annotations

import argparse
import heapq
import random
from collections.abc import Callable
from functools import partial
from itertools import count
from math import inf
from statistics import mean
from typing import NamedTuple

from bench.routing.model_rows import ROWS, Row
from gossip._io.randomness import rng
from gossip.catalog.routing.endpoints import Endpoint, Endpoints
from gossip.catalog.routing.streams import expected_progress
from gossip.catalog.routing.targets import Target, Targets, seed_of
from gossip.members import Address

_STATUS_OF_FAULT = {"503": 503, "404": 404, "200": 200, "break": 200}
_HOT_KEY = b"hot"


class Result(NamedTuple):
    bad_percent: float
    p99_ms: float


class RandomChoice(Endpoints):
    def choose(self, *_: object) -> Endpoint:
        return self._endpoint(
            *rng.choices(self._usable.targets, cum_weights=self._usable.weight_sums)
        )


class _Response(NamedTuple):
    status: int
    seconds: float
    delay: float = 0.0


class _Run:
    def __init__(self, rule: type[Endpoints], row: Row, seed: int) -> None:
        rng.seed(seed)
        self._row = row
        self._draw = random.Random(f"requests {seed}")
        self._now = 0.0
        self._fault_at = row.seconds / 10
        self._events: list[tuple[float, int, Callable[..., None], tuple[object, ...]]] = []
        self._order = count()
        self._free_at = [[0.0] * row.slots for _ in range(row.instances)]
        self._delays: list[float] = []
        self._bad = 0
        self._callers = [rule() for _ in range(row.callers)]
        weights = enumerate(row.weights or [1] * row.instances)
        listed = [
            Target(Address("web", port), seed_of("web", port), it, False, False, ())
            for port, it in weights
        ]
        targets = Targets({each.address: each for each in listed})
        for caller in self._callers:
            if row.idle_streams:
                caller.update(Targets({each.address: each for each in listed[:-1]}))
                self._open_idle_streams(caller)
            caller.update(targets)
        self._unloaded = Endpoints()  # knows the instance of each key
        self._unloaded.update(targets)

    def _open_idle_streams(self, caller: Endpoints) -> None:
        for _ in range(self._row.idle_streams):
            endpoint, request = caller.choose(-5, (), None), object()
            caller.begin(endpoint, request, -5.005)
            caller.record_headers(endpoint, request, -5)
            get_progress = partial(self._heartbeats, self._draw.random())
            caller.record_open_body(endpoint, request, -5, get_progress, expected=0)

    def _heartbeats(self, phase: float) -> int:
        return int(self._now / self._row.heartbeat + phase)

    def _tokens(self, first_at: float) -> int:
        return max(0, int(20 * (self._now - first_at))) if self._row.tokens else 0

    def result(self) -> Result:
        self._arrive()
        for caller in [*range(self._row.callers)] * self._row.polls:
            self._after(self._draw.uniform(0, 10), self._poll, caller)
        for number in range(self._row.limited_keys):
            self._after(self._draw.uniform(0, 4), self._exceed_limit, b"limited %d" % number)
        while self._now < self._row.seconds:
            self._now, _, action, arguments = heapq.heappop(self._events)
            action(*arguments)
        delays = sorted(self._delays)
        return Result(100 * self._bad / len(delays), 1000 * delays[int(0.99 * len(delays))])

    def _after(self, seconds: float, action: Callable[..., None], *arguments: object) -> None:
        heapq.heappush(self._events, (self._now + seconds, next(self._order), action, arguments))

    def _arrive(self) -> None:
        row = self._row
        slot_seconds = row.work + row.long * row.long_seconds * row.long_holds_slot
        rate = row.load * row.instances * row.slots / slot_seconds
        self._after(self._draw.expovariate(rate), self._arrive)
        key = b"%d" % self._draw.randrange(row.keys) if row.keys else None
        if row.hot_key and self._draw.random() < row.hot_key:
            key = _HOT_KEY
        response, instance = self._send(self._draw.randrange(row.callers), self._work, key)
        if self._now > self._fault_at:
            self._delays.append(response.delay)
            has_failed = self._fault_of(instance) in _STATUS_OF_FAULT
            self._bad += response.delay > 1 or has_failed or self._has_moved(key, instance)

    def _fault_of(self, instance: int) -> str:
        return self._row.fault if instance < self._row.sick and self._now > self._fault_at else ""

    def _has_moved(self, key: bytes | None, instance: int) -> bool:
        if key in (None, _HOT_KEY):
            return False
        owner = self._unloaded.choose(0, (), key).target.address.port
        return instance != owner and not self._fault_of(owner)

    def _exceed_limit(self, key: bytes) -> None:
        for number in range(6):
            self._after(0.003 * number, self._send, 0, lambda *_: _Response(429, 0.002), key)
        self._after(4, self._exceed_limit, key)

    def _poll(self, caller: int) -> None:
        seconds = min(30, self._draw.expovariate(1 / 30))
        response, _ = self._send(caller, lambda *_: _Response(200, seconds))
        pause = 0 if response.status == 200 else 1
        self._after(response.seconds + pause, self._poll, caller)

    def _send(
        self, number: int, serve: Callable[..., _Response], key: bytes | None = None
    ) -> tuple[_Response, int]:
        """Returns the response, and the instance that gives it."""
        row, caller, request = self._row, self._callers[number], object()
        endpoint = caller.choose(self._now, (), key)
        caller.begin(endpoint, request, self._now)
        instance = endpoint.target.address.port
        fault = self._fault_of(instance)
        if fault in _STATUS_OF_FAULT:
            response = _Response(_STATUS_OF_FAULT[fault], 0.001)
        elif fault == "hang":
            response = _Response(200, inf, inf)
        else:
            response = serve(number, instance, fault)

        if response.status == 200:
            self._after(response.seconds, caller.record_emptiness, endpoint, fault == "200")
        if response.status >= 500 or response.status == 429:
            record_end = partial(caller.record_error, key=key)
        elif response.status >= 400:
            record_end = caller.record_refusal
        elif row.stream:
            seconds = min(response.seconds, 0.005 * self._draw.lognormvariate(0, 0.7))
            arguments = endpoint, request, self._now + seconds
            get_progress = partial(self._tokens, self._now + response.delay)
            expected = expected_progress(row.method, has_length=row.has_length)
            self._after(seconds, caller.record_headers, *arguments)
            self._after(seconds, caller.record_open_body, *arguments, get_progress, expected)
            record_end = caller.record_error if fault == "break" else caller.record_end
        else:
            record_end = caller.record_response
        self._after(response.seconds, record_end, endpoint, request, self._now + response.seconds)
        self._after(response.seconds, caller.release, endpoint, request)
        return response, instance

    def _work(self, caller: int, instance: int, fault: str) -> _Response:
        row, draw = self._row, self._draw
        luck = draw.random()
        if luck < row.not_found + row.cached:
            return _Response(404 if luck < row.not_found else 200, 0.002)
        if row.sigma:
            work = row.work * draw.lognormvariate(-(row.sigma**2) / 2, row.sigma)
        else:
            work = row.work * draw.gammavariate(4, 0.25)
        if row.all_slow and self._now > self._fault_at:
            work *= 3
        waiting = row.long_seconds if draw.random() < row.long else 0
        delay = max(0, self._free_at[instance][0] - self._now)
        if fault == "slow" or (fault == "cold" and (self._now - self._fault_at) % 30 < 5):
            delay += 9 * work
        free_at = self._now + delay + work + waiting * row.long_holds_slot
        heapq.heapreplace(self._free_at[instance], free_at)
        if row.zones and instance % 3 != caller % 3:
            delay += 0.001
        return _Response(
            500 if luck > 1 - row.errors else row.status, delay + work + waiting, delay
        )


def measure(rule: type[Endpoints], row: Row, seeds: int) -> Result:
    """Returns the mean over the seeds."""
    results = [_Run(rule, row, seed).result() for seed in range(seeds)]
    rng.seed()
    return Result(*map(mean, zip(*results, strict=True)))


def main() -> None:
    parser = argparse.ArgumentParser("python -m bench.routing.model", description=__doc__)
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("name", nargs="?", default="", help="only rows with this in their name")
    options = parser.parse_args()
    print(f"{'bad %, p99 ms':38}{'random':>17}{'balancer':>17}")
    for name, row in ROWS.items():
        if options.name in name:
            results = [measure(rule, row, options.seeds) for rule in (RandomChoice, Endpoints)]
            print(f"{name:38}" + "".join(f"{bad:9.2f}{p99:8.0f}" for bad, p99 in results))


if __name__ == "__main__":
    main()
