"""The ledger of examples/controller. tests/interop/test_controller.py runs the whole example."""

import asyncio
import sqlite3
from contextlib import closing

from examples.controller.ledger import Ledger
from tests.support.waiting import nothing_happens


async def test_a_scheduler_starts_while_another_creates_the_ledger(tmp_path):
    path = tmp_path / "ledger.db"
    with closing(sqlite3.connect(path)) as other:
        other.execute("BEGIN IMMEDIATE")
        opening = asyncio.create_task(asyncio.to_thread(Ledger, path))
        await nothing_happens(opening, seconds=0.3)
        other.commit()
        assert (await opening).rows() == []
