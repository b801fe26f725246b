"""The rules that decide whether a node has the data of its pool."""

import pytest

from gossip.catalog.pool_data import PoolData, PoolFacts, StartFacts, has_started, state_after_start


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        ("", True),
        ("is_refused", True),
        ("joined has_timed_out", False),
        ("joined has_records expects_others is_refused", True),
        ("expects_others", False),
        ("expects_others is_first", True),
        ("expects_others has_timed_out", True),
        ("expects_others is_refused is_first has_timed_out", False),
    ],
)
def test_a_node_starts_with_its_pools_records_or_if_it_may_be_the_first(facts, expected):
    assert has_started(StartFacts(**dict.fromkeys(facts.split(), True))) is expected


@pytest.mark.parametrize(
    ("facts", "state"),
    [
        (PoolFacts(), PoolData.CURRENT),
        (PoolFacts(lost_members=1), PoolData.CURRENT),
        (PoolFacts(lost_members=2), PoolData.CUT_OFF),
        (PoolFacts(isolated=True), PoolData.CUT_OFF),
        (PoolFacts(misses_pool=True), PoolData.CUT_OFF),
        (PoolFacts(misses_pool=True, is_not_synced=True), PoolData.NOT_SYNCED),
    ],
)
def test_a_started_node_is_current_only_while_it_reaches_its_pool(facts, state):
    assert state_after_start(facts) is state
