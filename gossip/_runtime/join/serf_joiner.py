"""Serf's join: broadcasts the join intent, and skips old user events (Serf §5)."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from gossip._runtime.drivers.serf_layer import SerfLayer
from gossip._runtime.join.joiner import Joiner, JoinerArguments, Pool
from gossip.config import SeedFunction
from gossip.members import Address
from gossip.reports import JoinReport


class SerfJoiner(Joiner):
    """A `Joiner` for a `Node`. `replay`: also receive user events from before the join."""

    def __init__(self, *parts: *JoinerArguments, serf: SerfLayer, replay: bool) -> None:
        super().__init__(*parts)
        self._serf = serf
        self._replay = replay

    async def attempt(
        self,
        seeds: Sequence[str | SeedFunction],
        timeout: float | None,
        reached: Callable[[Address], object] = bool,
        pool: Pool | None = None,
        failed: Callable[[Exception], object] = bool,
    ) -> JoinReport:
        """Like `Joiner.attempt`, but broadcasts Serf's join intent as soon as the first seed
        responds, without waiting for slower seeds."""
        announced = False

        def first(address: Address) -> None:
            nonlocal announced
            if not announced:
                announced = True
                self._serf.end_join(ignore_old=False, contacted=1)
            reached(address)

        self._serf.begin_join(ignore_old=not self._replay)
        try:
            return await super().attempt(seeds, timeout, first, pool, failed)
        finally:
            self._serf.end_join(ignore_old=not self._replay, contacted=0)
