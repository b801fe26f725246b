"""The large run notices each kind of fault."""

import pytest

from tests.large import checks


@pytest.mark.parametrize(
    ("calls", "results", "counts", "is_wrong"),
    [
        (2, [6, 7], [7], False),
        (2, [7], [7], False),
        (2, [6, 6], [7], True),
        (1, [6], [5], True),
        (1, [6], [7], True),
        (0, [], [], True),
        (0, [], [5, 5], True),
    ],
)
def test_results_must_continue_the_earlier_count(calls, results, counts, is_wrong):
    returned = [{"page": "p", "count": count} for count in results]
    records = {"called": [{"page": "p"}] * calls, "returned": returned}
    after = {worker: {"p": count} for worker, count in enumerate(counts)}
    assert any(checks.wrong_counts({"a": {"p": 5}}, records, after)) == is_wrong


def calls(count, failed, timed_out):
    failure = {"worker": "a", "page": "p", "error": "", "timed_out": timed_out}
    return {"called": [{}] * count, "call failed": [failure] * failed}


def test_one_call_in_a_thousand_may_time_out_but_not_fail_otherwise():
    assert not any(checks.failed_calls(calls(2000, failed=2, timed_out=True), ()))
    assert any(checks.failed_calls(calls(2000, failed=3, timed_out=True), ()))
    assert any(checks.failed_calls(calls(2000, failed=1, timed_out=False), ()))


def test_only_calls_for_the_pages_of_killed_workers_may_fail():
    records = calls(1, failed=1, timed_out=False)
    assert any(checks.failed_calls(records, {"q"}))
    assert not any(checks.failed_calls(records, {"p"}))


def test_a_worker_may_be_marked_as_failed_only_after_its_signal():
    records = {"member failed": [{"worker": "a", "member": "b", "time": 2}]}
    found = [any(checks.false_failures(records, ended)) for ended in ({}, {"b": 3}, {"b": 1})]
    assert found == [True, True, False]
