"""Members come back with their old names at new addresses, as pods do."""

from __future__ import annotations

import pytest

from gossip import NodeConfig
from gossip.sim.pool import Pool, lan
from tests.support.core_settings import SECOND

SIZE = 48
HALF = SIZE // 2
CLOCK = 1_900_000_000


def start(pool: Pool, number: int, old: int = 0) -> None:
    """Of each four nodes, `old` accept no new address, as in memberlist."""
    pool.settings = pool.settings | {"ask_claimed": int(number % 4 >= old)}
    pool.start(number, clock=CLOCK + pool.engine.now // SECOND)


def formed(seed: int, *, old: int = 0, serf: NodeConfig | None = None) -> Pool:
    pool = Pool(SIZE, lan() if serf is None else serf.settings(), seed, serf=serf, traced=False)
    for number in range(SIZE):
        start(pool, number, old)
        if number:
            pool.join(number, 0)
        pool.run(SECOND // SIZE)
    assert pool.run_until(pool.engine.agreed, 300 * SECOND, SECOND)
    return pool


def renewed(seed: int, *, old: int = 0, serf: NodeConfig | None = None) -> Pool:
    """A pool of which half has crashed, and has just started again at new addresses."""
    pool = formed(seed, old=old, serf=serf)
    pool.engine.log("failed")
    for number in range(HALF, SIZE):
        pool.crash(number)
    pool.run(2 * SECOND)
    for number in range(HALF, SIZE):
        pool.addresses[number] = pool.engine.new_address()
        start(pool, number, old)
        pool.join(number, number - HALF)
    return pool


def missing(pool: Pool) -> int:
    """Pairs of which one does not hold the other alive where it is."""
    alive = [{row[:2] for row in swim.members() if row[5] == 0} for swim in pool.swims]
    everybody = {(b"node-%d" % number, pool.addresses[number]) for number in range(SIZE)}
    return sum(len(everybody - held) for held in alive)


@pytest.mark.slow
@pytest.mark.parametrize("serf", [None, NodeConfig()], ids=["memberlist", "serf"])
def test_all_agree_within_seconds_and_no_healthy_member_fails(
    seed: int, serf: NodeConfig | None
) -> None:
    pool = renewed(seed, serf=serf)
    assert pool.run_until(pool.engine.agreed, 20 * SECOND, SECOND)
    pool.run(60 * SECOND)
    assert pool.engine.agreed()
    assert not [each for each in pool.engine.take_log() if each[3] < HALF]


@pytest.mark.slow
def test_all_accept_a_failed_member_at_its_new_address_after_one_check(seed: int) -> None:
    pool, last = formed(seed, serf=NodeConfig()), SIZE - 1
    pool.crash(last)
    assert pool.run_until(pool.engine.agreed, 60 * SECOND, SECOND)
    pool.run(2 * SECOND)
    pool.addresses[last] = pool.engine.new_address()
    start(pool, last)
    pool.join(last, 0)
    assert pool.run_until(pool.engine.agreed, 2 * SECOND, SECOND // 10)


@pytest.mark.slow
def test_half_of_the_pool_may_be_of_the_release_before(seed: int) -> None:
    """With 300 members 99.9 % of all pairs hold each other then. In so small a pool an old newcomer
    now and then pings no new member before its former run has failed; each makes a fiftieth."""
    pool = renewed(seed, old=2)
    pool.run(20 * SECOND)
    assert missing(pool) <= SIZE * SIZE * 5 // 100
