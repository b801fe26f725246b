"""The checker of `tests.interop.history` sees each fault that it is there for."""

from __future__ import annotations

from typing import Any

import pytest

from tests.interop.history.check import Call, wrong_answers, wrong_end


def call(did: str, value: int, ended: float, *, status: int = 200, at: str = "a") -> Call:
    return Call(at, did, "x", value, status, ended - 0.1, ended)


def end(**have: int) -> dict[str, Any]:
    """What the agent `a` has at the end."""
    return {"a": {"keys": have, "own": have}}


@pytest.mark.parametrize("did", ["write", "register"])
def test_what_was_acknowledged_must_be_there(did: str) -> None:
    calls = [call(did, 1, 1.0), call(did, 2, 2.0)]
    assert not wrong_end(calls, {}, end(x=2), raft=False)
    assert wrong_end(calls, {}, end(x=1), raft=False)
    assert wrong_end(calls, {}, end(), raft=False)


def test_a_write_without_an_answer_may_be_there_and_a_refused_one_may_not() -> None:
    known = call("write", 1, 1.0)
    assert not wrong_end([known, call("write", 2, 2.0, status=0)], {}, end(x=2), raft=True)
    assert wrong_end([known, call("write", 2, 2.0, status=500)], {}, end(x=2), raft=True)


def test_only_without_raft_a_crash_may_lose_the_writes_just_before_it() -> None:
    calls, crashes = [call("write", 1, 1.0), call("write", 2, 5.0)], {"a": [5.5]}
    assert not wrong_end(calls, crashes, end(x=1), raft=False)
    assert wrong_end(calls, crashes, end(), raft=False)
    assert wrong_end(calls, crashes, end(x=1), raft=True)


def test_a_write_may_be_lost_if_the_client_read_its_answer_only_after_the_crash() -> None:
    calls = [call("write", 1, 1.0), call("write", 2, 5.0)]
    assert not wrong_end(calls, {"a": [4.95]}, end(x=1), raft=False)
    assert wrong_end(calls, {"a": [4.85]}, end(x=1), raft=False)  # sent after the crash


def test_no_answer_is_old_with_raft_and_none_is_empty() -> None:
    assert wrong_answers([call("write", 2, 1.0), call("read", 1, 2.0)], raft=True)
    assert wrong_answers([call("find", 0, 1.0)], raft=False)
    assert not wrong_answers([call("find", 3, 1.0), call("find", 0, 2.0, status=0)], raft=False)


def test_a_lock_has_one_holder_at_a_time() -> None:
    first = call("hold", 1000, 1.0)  # from 0.9 to 1.9
    assert not wrong_answers([first, call("hold", 1000, 2.1, at="b")], raft=True)
    assert wrong_answers([first, call("hold", 1000, 1.9, at="b")], raft=True)
