"""Random clients and servers at a node's streams, with each driver on each loop."""

import pytest

from tests.support import stream_fuzz

pytestmark = pytest.mark.sockets(runs=4)


@pytest.mark.parametrize("seed", [0, 1])
async def test_bad_streams_disturb_no_good_one_and_leave_nothing_behind(seed):
    await stream_fuzz.fuzz(seed, rounds=24)


@pytest.mark.parametrize("seed", [2, 3, 5])
async def test_a_node_that_closes_amid_streams_leaves_no_descriptor(seed):
    await stream_fuzz.close_amid_traffic(seed)
