"""The stories of ownership play both forms of the protocol."""

import os

from gossip._app import limits
from tests.app.pool import story_test


@story_test(exactly=2)
async def test_every_second_seed_plays_a_large_app(world):
    is_large = world.seed % 2 == 0 or bool(os.environ.get("GOSSIP_TEST_LARGE"))
    assert is_large == (limits.FEW_MEMBERS == 0)
