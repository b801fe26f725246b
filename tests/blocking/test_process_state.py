"""The transitions of a `ProcessNode`'s states."""

from unittest.mock import Mock

import pytest

import gossip
from gossip import _internal
from gossip.blocking.process_state import Apps, Placement, ProcessState, Role

ANY, THREAD, LIFESPAN, LIFESPAN_THREAD, LOOP = Placement


def after(placement, event):
    state = ProcessState(Role.SERVER)
    state.placement = placement
    try:
        if event == "adapter":
            state.require_thread()
        else:
            kinds = {"has_async": "async" in event, "has_blocking": "blocking" in event}
            state.lifespan_takes_node(state.placement_in_lifespan(**kinds))
            assert state.role is Role.CALLER
    except gossip.WrongLoopError:
        assert state.placement is placement
        return None
    return state.placement


@pytest.mark.parametrize(
    ("placement", "expected"),
    [
        (ANY, [THREAD, LOOP, LIFESPAN, LIFESPAN, LOOP]),
        (LIFESPAN, [LIFESPAN_THREAD, LOOP, LIFESPAN, LIFESPAN, LOOP]),
        (LOOP, [None, LOOP, LIFESPAN, LIFESPAN, LOOP]),
        (THREAD, [THREAD, None, LIFESPAN_THREAD, None, LIFESPAN_THREAD]),
        (LIFESPAN_THREAD, [LIFESPAN_THREAD, None, LIFESPAN_THREAD, None, LIFESPAN_THREAD]),
    ],
)
def test_a_node_never_runs_on_the_loop_that_an_adapter_would_block(placement, expected):
    events = "adapter", "async", "blocking", "async and blocking", "no apps"
    assert [after(placement, event) for event in events] == expected


@pytest.mark.parametrize("default", [Role.CALLER, Role.SERVER])
def test_the_child_of_a_worker_is_no_worker_and_serves_nothing_yet(monkeypatch, default):
    state = ProcessState(default)
    state.worker_begins()
    state.set_apps(Apps.SERVING)
    assert (state.role, state.is_serving) == (Role.WORKER, True)
    with monkeypatch.context() as child:
        child.setattr("os.getpid", lambda: -1)
        assert (state.role, state.is_serving) == (default, False)


@pytest.mark.parametrize(
    ("end", "role"),
    [(ProcessState.lifespan_ends, Role.SERVER), (ProcessState.main_thread_ends, Role.CALLER)],
)
def test_only_the_end_of_the_main_thread_stops_a_server_from_serving(end, role):
    state = ProcessState(Role.SERVER)
    state.worker_begins()
    end(state)
    assert state.role is role


def test_an_adapter_takes_a_mock_with_the_spec_of_a_process_node():
    _internal.runner_of(Mock(spec=gossip.ProcessNode)).require_thread()
