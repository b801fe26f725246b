"""A time without a gate fails a release only if it is a quarter worse than before, twice."""

from dataclasses import replace
from itertools import cycle

import pytest

from bench.compare import Run, Time, faults
from bench.support.figures import DECLARED


def side(log=None, **values):
    """Each figure has a test of the same name, which measures its values in turn."""
    turns = {name: cycle(its) for name, its in values.items()}

    def measure(tests):
        names = [name for name in turns if {name, "file"} & tests]
        times = {name: Time(next(turns[name]), name) for name in names}
        if log is not None:
            log.append([each.value for each in times.values()])
        return Run(times)

    return measure


@pytest.mark.parametrize(
    ("name", "ours", "release", "fails"),
    [
        ("call_int", [1.26], [1], True),
        ("call_int", [1.24], [1], False),
        ("call_int", [0.5], [1], False),
        ("call_int", [1.4, 1.2, 1.3], [1], True),
        ("call_int", [2, 2, 2, 1.1, 1.1, 1.1], [1], False),
        ("deploy_p99", [4.4, 4, 2], [1.8, 2.7, 2.2], False),
        ("ping_go", [10], [13], True),
        ("ping_go", [13], [10], False),
    ],
)
def test_a_time_fails_if_both_series_are_clearly_a_quarter_worse(name, ours, release, fails):
    assert any(faults("file", side(**{name: ours}), side(**{name: release}), DECLARED)) == fails


def test_the_sides_alternate_and_repeat_only_what_looks_worse():
    log = []
    ours, release = side(log, call_int=[2], cache_hit=[7]), side(log, call_int=[1], cache_hit=[8])
    [fault] = faults("file", ours, release, DECLARED)
    assert fault.startswith("call_int: 2 2 2 2 2 2; in the release 1 1 1 1 1 1")
    assert log == [[2, 7], [1, 8], *[[2], [1]] * 5]


def test_only_a_new_figure_may_be_missing_in_the_release():
    assert not any(faults("file", side(call_int=[1]), side(), released=()))
    assert any(faults("file", side(call_int=[1]), side(), released={"call_int"}))


def test_a_benchmark_that_cannot_measure_the_checkout_fails():
    assert any(faults("file", lambda _: Run({}, is_complete=False), side(), DECLARED))


def test_a_time_may_be_worse_for_a_stated_reason(monkeypatch):
    monkeypatch.setitem(DECLARED, "call_int", replace(DECLARED["call_int"], worse_because="TLS"))
    assert not any(faults("file", side(call_int=[2]), side(call_int=[1]), DECLARED))


def test_more_is_better_where_our_time_is_the_divisor():
    for name, figure in DECLARED.items():
        assert figure.more_is_better == (figure.is_compared and "over ours" in figure.what), name
