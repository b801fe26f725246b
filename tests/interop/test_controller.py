"""examples/controller: a scheduler whose leading instance is killed, and another goes on."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from examples.controller.ledger import Ledger
from tests.interop.engine import scheduler
from tests.support.waiting import nothing_happens


@pytest.mark.cell(1, seconds=1)
async def test_a_scheduler_starts_while_another_creates_the_ledger(tmp_path):
    path = tmp_path / "ledger.db"
    with closing(sqlite3.connect(path)) as other:
        other.execute("BEGIN IMMEDIATE")
        opening = asyncio.create_task(asyncio.to_thread(Ledger, path))
        await nothing_happens(opening, seconds=0.3)
        other.commit()
        assert (await opening).rows() == []


@pytest.mark.cell(6, seconds=30)
async def test_a_scheduler_goes_on_when_its_leader_is_killed():
    await scheduler.leaders_killed(1, 0)


@pytest.mark.cell(14, seconds=40)
async def test_six_schedulers_keep_one_leader_while_all_are_replaced():
    await scheduler.all_replaced(6)
