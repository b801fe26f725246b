"""Lets a member learn quickly that the others have marked it as failed.

After a short partition the others may have marked this member as failed, although they still answer
its pings. They then refuse its connections, and it would learn the reason only at the next periodic
push/pull. Until then it would act on keys that the others have taken over. So after
a session breaks, it starts a push/pull itself, learns of the failure, and refutes it.
"""

from __future__ import annotations

import asyncio

from gossip._app import limits
from gossip._app.context import AppContext


class Rejoin:
    """Begins at most one push/pull in `REJOIN_SECONDS`, however many sessions have broken."""

    def __init__(self, app: AppContext) -> None:
        self._app = app
        self._deadlines: dict[str, float] = {}  # when to give up on each member; the first is next
        self._task: asyncio.Task[None] | None = None

    def on_broken_session(self, member: str) -> None:
        self._deadlines[member] = self._app.loop.time() + limits.RECONNECT_SECONDS
        if self._task is None or self._task.done():
            self._task = self._app.spawn(self._run())

    async def _run(self) -> None:
        while self._deadlines:
            await asyncio.sleep(limits.REJOIN_SECONDS)
            self._push_pull_with_next()

    def _push_pull_with_next(self) -> None:
        app = self._app
        for name in [*self._deadlines]:
            deadline = self._deadlines.pop(name)
            if name in app.peers or app.loop.time() > deadline or not app.runs_at(name):
                continue
            self._deadlines[name] = deadline
            driver = app.node._require_open()
            if (member := driver.layer.member(name)) is not None:
                driver.push_pull(member.address)
            return
