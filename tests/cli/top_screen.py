"""Reads the screen of `gossip top` without a terminal."""

from __future__ import annotations

from contextlib import asynccontextmanager

from textual.widgets import Static

from gossip.cli.top.app import Top
from tests.support.waiting import until


@asynccontextmanager
async def running(app: Top):
    """Like `run_test`, which cancels the app's workers but does not wait for their end."""
    async with app.run_test(size=(80, 24)) as pilot:
        yield pilot
    await until(lambda: not app.workers)


def text_of(app: Top, part: str) -> str:
    return str(app.query_one(f"#{part}", Static).render())


async def shows(app: Top, pilot, part: str, *texts: str) -> None:
    """Waits until a part of the screen has these texts."""
    while not all(text in text_of(app, part) for text in texts):
        await pilot.pause(0.05)
