"""examples/controller: a scheduler whose leading instance is killed, and another goes on."""

import pytest

from tests.interop.engine import scheduler


@pytest.mark.cell(6, seconds=30)
async def test_a_scheduler_goes_on_when_its_leader_is_killed():
    await scheduler.leaders_killed(1, 0)


@pytest.mark.cell(14, seconds=40)
async def test_six_schedulers_keep_one_leader_while_all_are_replaced():
    await scheduler.all_replaced(6)
