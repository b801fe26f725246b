"""A group under load loses most of its machines, and is recovered."""

import pytest

from tests.interop.history.run import tried


@pytest.mark.cell(10, seconds=55)
async def test_a_recovery_keeps_what_the_survivor_had_and_fences_only_grow():
    await tried(True, ["recovered"])
