"""In the queueing model, the rule of choice is no worse than a random choice, or than 0.7.0."""

import pytest

from bench.routing.model import RandomChoice, measure
from bench.routing.model_rows import ROWS
from gossip.catalog.routing.endpoints import Endpoints

BAD_IN_0_7 = {
    "ten times slower": 0.01,
    "ten times slower, 40 callers": 0.41,
    "cold for 5 s": 0.01,
    "hangs (10 s)": 0.8,
    "503": 0.55,
    "two 503": 1.38,
    "4 % hold a slot for 1 s": 0.4,
    "fast 404, 1 of 3": 98.69,
    "fast 404, 1 of 5": 60.08,
    "fast 404, 1 of 5, gateway": 60.37,
    "fast 404, 1 of 20": 14.72,
    "fast 200, 1 of 3": 98.69,
    "fast 200, 1 of 5": 60.08,
    "long polls, 3 instances": 2.03,
    "long polls, 5 instances": 1.84,
    "long polls, 503": 72.16,
    "1 % wait 10 s, 503": 56.96,
    "1 % wait 10 s, ten times slower": 2.47,
    "1 % wait 10 s, hangs": 0.26,
    "model, 1 slot, 10 s": 20.53,
    "model, 8 slots, 10 s": 19.79,
    "model, 8 slots, streams": 7.9,
    "model, 8 slots, 503": 22.61,
    "model, streams, 503": 13.86,
    "model, streams, 200 then breaks": 88.05,
    "model, 32 slots, streams, 503": 32.26,
    "200 light callers, 503": 10.88,
    "40 light callers, 503": 10.33,
    "40 callers, cold for 5 s": 1.63,
    "ten times slower, 1 of 2": 0.17,
    "ten times slower, 2 of 3": 0.25,
    "fast 404, 1 of 2": 98.99,
    "only 404, 503": 0.98,
    "only 404, ten times slower": 0.01,
}
"""The percentage of bad requests with the rule of 0.7.0; in the other rows without a goal, 0."""

GOALS = {
    "long polls, 503": 1,
    "fast 404, 1 of 3": 10,
    "fast 200, 1 of 3": 100 / 3,
    "model, streams, 200 then breaks": 10,
    "streams, 200 then breaks": 10,
    "model, tokens, 70 % are short": 2.5,  # 1.87 if idle streams always count
    "keys, one gets 429": 1,
    "keys, three get 429": 1,
    "keys, 503": 2.5,
    "POSTs stall after the headers": 4,
    "keys, POSTs stall after the headers": 4,
    "keys, downloads stall": 4,
    "model, hot key, 50 % are short": 20,  # 14.6 if idle streams always count
}

QUICK = (
    *("hangs (10 s)", "long polls, 503", "fast 404, 1 of 3", "fast 200, 1 of 5"),
    *("streams, 200 then breaks", "2 % wait 3 s, 3 instances", "30 % are 500, gateway"),
    *("only 404, 503", "only 404, ten times slower"),
    *("idle streams, heartbeats", "idle streams, keys", "keys, three get 429"),
    *("POSTs stall after the headers", "keys, downloads stall"),
)
"""One row for each part of the rule."""


def check(name, seeds):
    row = ROWS[name]
    ours, random = (measure(rule, row, seeds) for rule in (Endpoints, RandomChoice))
    before = BAD_IN_0_7.get(name, 0)
    assert ours.bad_percent <= GOALS.get(name, max(1.5 * before, before + 0.1))
    if row.hot_key:  # its instance may have more than the mean load; the model has no cache
        assert ours.p99_ms <= 2 * random.p99_ms
        return
    assert ours.bad_percent <= random.bad_percent
    if not row.fault:
        assert ours.p99_ms <= 1.2 * random.p99_ms


@pytest.mark.parametrize("name", QUICK)
def test_each_part_of_the_rule_meets_its_bounds(name):
    check(name, seeds=1)


@pytest.mark.slow
@pytest.mark.parametrize("name", ROWS)
def test_every_row_meets_its_bounds(name):
    check(name, seeds=3)
