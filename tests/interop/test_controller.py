"""examples/controller: a scheduler whose leading instance is killed, and another goes on."""

import sqlite3
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing

import pytest

from examples.controller.ledger import Ledger
from tests.interop.engine import scheduler


def test_a_scheduler_starts_while_another_creates_the_ledger(tmp_path):
    path = tmp_path / "ledger.db"
    with ThreadPoolExecutor() as threads, closing(sqlite3.connect(path)) as other:
        other.execute("BEGIN IMMEDIATE")
        opening = threads.submit(Ledger, path)
        wait([opening], timeout=0.3)
        other.commit()
        assert opening.result().rows() == []


@pytest.mark.cell(6, seconds=30)
async def test_a_scheduler_goes_on_when_its_leader_is_killed():
    await scheduler.leaders_killed(1, 0)


@pytest.mark.cell(14, seconds=40)
async def test_six_schedulers_keep_one_leader_while_all_are_replaced():
    await scheduler.all_replaced(6)
