"""The overflow counters of a full table forget old tokens, and never too early."""

import asyncio
import platform
import random
import struct
import subprocess
import sys
from array import array
from pathlib import Path

import pytest

import gossip.sim
from gossip._app.rate_limit.feature import RateLimits
from gossip._native.limiter import Limiter, Take
from tests.app.pool import Pool, on
from tests.support.fuzz_limiter import ADDRESS, EPOCH, LOCAL, PEER, SECOND, TAKE, YEAR
from tests.support.solo import Solo

KEY = 7 << 44
PERIOD = 60 * SECOND
FLOODED, QUIET = 0x0421, 0x1CE7  # tags of limits


def full_table(tag=0):
    rows = array("Q", [0, tag << 48 | 1, 1, YEAR]) * 262_144
    rows[::4] = array("Q", range(1, 262_145))
    return rows.tobytes()


def lone_limiter():
    limiter = Limiter(Solo.start().swim, LOCAL, 0x9E3779B97F4A7C15, 1)
    limiter.set_view([(LOCAL, 0, 0, 0, True, b"", 0)], [0])
    return limiter


@pytest.fixture
def owner():
    limiter = lone_limiter()
    limiter.import_rows(full_table(), 0)
    return limiter


def take(limiter, now, limit=15, period=PERIOD, cost=1, key=KEY, tag=0):
    request = Take(limiter, key, limit, period, cost, now, tag)
    request.send(now)
    return request.outcome(now)


def used(limiter, now, tag=0):
    return limiter.read(KEY, 2**62, now, tag)[1]


def copy(limiter, count, lifetime, now):
    limiter.import_rows(struct.pack("<4Q", KEY, 0, count, lifetime), now)


def changed_counters(limiter, now):
    position, rows = limiter.export_changes(0, now)
    while position:
        position, more = limiter.export_changes(position, now)
        rows += more
    return [row for row in struct.iter_unpack("<4Q", rows) if row[1] == 0]


def changes(limiter, now):
    return [row[2:] for row in changed_counters(limiter, now) if row[0] == KEY]


def test_a_client_at_a_third_of_its_limit_is_never_refused(owner):
    assert all(take(owner, second * SECOND)[0] for second in range(1, 1200, 12))
    assert owner.stats(0)["overflows_total"] == 100


def test_a_refusal_names_the_time_at_which_the_older_part_expires(owner):
    for second in 1, 21, 41:
        assert take(owner, second * SECOND, limit=3)[0]
    assert take(owner, 50 * SECOND, limit=3) == (False, 3, 11.0)
    assert take(owner, 61 * SECOND, limit=3)[0]


def test_a_step_of_the_clock_ages_both_parts(owner):
    for second in 1, 21:
        take(owner, second * SECOND)
    owner.age(10 * SECOND)
    assert [used(owner, second * SECOND) for second in (50, 51, 70, 71)] == [2, 1, 1, 0]


def test_a_repeated_request_changes_neither_part(owner):
    def request(id, second):
        words = TAKE, PEER, LOCAL, EPOCH, id, KEY, id, 1, 15, 1, 1, 0, PERIOD, 0, 0
        response, _ = owner.receive(struct.pack("<15Q", *words), second * SECOND)
        return struct.unpack("<15Q", response)[10]

    owner.set_view([(LOCAL, 0, 0, 0, True, b"", 0), (PEER, 0, EPOCH, EPOCH, False, *ADDRESS)], [0])
    assert [request(1, 1), request(2, 21), request(2, 22), request(1, 23)] == [1, 2, 2, 2]
    assert [used(owner, second * SECOND) for second in (60, 61, 80, 81)] == [2, 1, 1, 0]


@pytest.mark.parametrize("peak", [9, 2**32 - 1])
def test_a_copy_in_steady_use_forgets_its_highest_count(peak):
    backup = lone_limiter()
    copy(backup, peak, PERIOD, SECOND)
    for second in range(10, 70, 10):
        copy(backup, 2, PERIOD, second * SECOND)
    assert used(backup, 60 * SECOND) >= peak
    assert used(backup, 61 * SECOND) == 2


def test_a_lower_count_with_a_later_deadline_reaches_the_store():
    """Its owner may crash before it has saved those tokens."""
    backup = lone_limiter()
    copy(backup, 9, PERIOD, SECOND)
    assert changes(backup, SECOND) == [(9, PERIOD)]
    copy(backup, 2, PERIOD, 30 * SECOND)
    assert changes(backup, 30 * SECOND) == [(9, PERIOD)]
    copy(backup, 2, PERIOD, 30 * SECOND)
    assert changes(backup, 30 * SECOND) == []


@pytest.mark.parametrize("scale", [1, 2**30])
def test_a_counter_has_all_tokens_until_they_expire(owner, scale):
    """Keys of several periods share the counter, and copies arrive. Large costs saturate it."""
    chance, now = random.Random(1), SECOND
    takes, copies = [], []
    for _ in range(3000):
        now += chance.randrange(SECOND)
        count, lifetime = chance.randint(1, 3) * scale, chance.choice([1, 2, 5]) * SECOND
        if chance.random() < 0.2:
            copy(owner, count, lifetime, now)
            copies.append((count, now + lifetime))
        elif take(owner, now, 2**61, lifetime, count, KEY + chance.randrange(3))[0]:
            takes.append((count, now + lifetime))
        then = now + chance.randrange(5 * SECOND)
        live = [[count for count, end in each[-40:] if end > then] for each in (takes, copies)]
        assert used(owner, then) >= max([sum(live[0]), *live[1]])
    assert len(takes) > 100


@pytest.fixture
def flooded():
    limiter = lone_limiter()
    limiter.import_rows(full_table(FLOODED), 0)
    assert take(limiter, SECOND, cost=15, tag=FLOODED)[0]
    return limiter


def test_a_flooded_limit_takes_neither_rows_nor_tokens_from_another(flooded):
    assert not take(flooded, SECOND, key=KEY + 1, tag=FLOODED)[0]
    allowed = [take(flooded, SECOND, limit=2, key=KEY + 2, tag=QUIET)[0] for _ in range(3)]
    assert allowed == [True, True, False]
    assert flooded.stats(SECOND)["overflows_total"] == 1


def test_a_limit_gets_rows_again_when_its_rows_have_gone(flooded):
    rows = array("Q", [0, QUIET << 48 | 1, 1, SECOND]) * 65_536
    rows[::4] = array("Q", range(1 << 20, (1 << 20) + 65_536))
    flooded.import_rows(rows.tobytes(), 0)
    take(flooded, 0, key=1 << 60, tag=QUIET)
    assert flooded.stats(0)["overflows_total"] == 2
    position = flooded.expire(0, 2 * SECOND)
    while position:
        position = flooded.expire(position, 2 * SECOND)
    take(flooded, 2 * SECOND, key=1 << 61, tag=QUIET)
    assert flooded.stats(0)["overflows_total"] == 2


def test_many_busy_limits_leave_room_for_copies():
    limiter = lone_limiter()
    for tag in 1, 2, 3:
        limiter.import_rows(full_table(tag), 0)
    assert take(limiter, SECOND, tag=QUIET)[0]
    assert limiter.stats(SECOND)["rows"] == 786_432


def test_a_stored_counter_keeps_its_limits_and_one_without_marks_counts_for_all(flooded):
    [row], restarted = changed_counters(flooded, SECOND), lone_limiter()
    restarted.import_rows(struct.pack("<4Q", *row), SECOND, restored=True)
    assert [used(restarted, SECOND, tag) for tag in (FLOODED, QUIET, 0)] == [15, 0, 15]
    copy(restarted, 15, PERIOD, SECOND)
    assert used(restarted, SECOND, QUIET) == 15


def test_marks_travel_in_messages_and_a_message_without_them_counts_for_all(flooded):
    def receive(limiter, kind, id, overflow, count, marks):
        peers = [(LOCAL, 0, 0, 0, True, b"", 0), (PEER, 0, EPOCH, EPOCH, False, *ADDRESS)]
        limiter.set_view(peers, [0])
        words = kind, PEER, LOCAL, EPOCH, id, KEY, id, overflow, 99, 1, count, 0, PERIOD, marks, 0
        response, _ = limiter.receive(struct.pack("<15Q", *words), SECOND)
        return struct.unpack("<15Q", response)

    backup, copy_kind = lone_limiter(), TAKE + 2
    for count, marks, quiet in (16, 0b10, 0), (17, 0, 17):  # FLOODED has only that mark
        decision = receive(flooded, TAKE, count, 1, 1, marks)
        receive(backup, copy_kind, count, decision[7], decision[10], 0)
        for each in flooded, backup:
            assert (used(each, SECOND, FLOODED), used(each, SECOND, QUIET)) == (count, quiet)


def test_a_counter_has_the_tokens_of_each_limit_until_they_expire():
    owner, chance, now = lone_limiter(), random.Random(1), SECOND
    takes = {FLOODED: [], QUIET: []}
    for tag in takes:
        owner.import_rows(full_table(tag), 0)
    for _ in range(3000):
        now += chance.randrange(2 * SECOND)
        tag, lifetime = chance.choice([*takes]), chance.choice([1, 2, 5]) * SECOND
        assert take(owner, now, 2**61, lifetime, tag=tag)[0]
        takes[tag].append(now + lifetime)
        then = now + chance.randrange(5 * SECOND)
        for tag, ends in takes.items():
            assert used(owner, then, tag) >= sum(end > then for end in ends[-40:])


@gossip.sim.test(seeds=1)
async def test_a_flood_of_one_limit_of_an_app_leaves_its_other_limits_exact(world):
    def declare(app, worker):
        worker.pages, worker.logins = app.limit("pages", 5, per=60), app.limit("logins", 1, per=60)

    [worker] = await Pool(world, declare).add()
    assert await on(worker, worker.pages.take("ada"))
    limiter = worker.app._features.running(RateLimits).limiter
    now = round(worker.node._driver.loop.time() * SECOND)
    limiter.import_rows(full_table(worker.pages._rate.tag), now)
    assert await on(worker, worker.logins.take("ada"))
    assert not await on(worker, worker.logins.take("ada"))
    assert limiter.stats(now)["overflows_total"] == 0
    assert await on(worker, worker.pages.take("bob"))
    assert limiter.stats(now)["overflows_total"] == 1


TABLES_IN_TURN = """
import sys
from pathlib import Path

sys.path.append(sys.argv[1])
from tests.app.test_limit_overflow import lone_limiter

def resident_kib():
    return int(Path("/proc/self/status").read_text().partition("VmRSS:")[2].split()[0])

lone_limiter()
before, limiters = resident_kib(), [lone_limiter() for _ in range(4)]
for number in range(20):
    limiters[number % 4] = lone_limiter()
print(resident_kib() - before)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="depends on the allocator")
def test_unused_counters_take_no_memory_after_other_tables_were_freed():
    """As in a test suite. A new process has no free memory that could hide the growth."""
    command = [sys.executable, "-P", "-c", TABLES_IN_TURN, Path(__file__).parents[2]]
    assert int(subprocess.check_output(command, timeout=120)) < 24 * 1024


@gossip.sim.test(seeds=1)
async def test_an_app_warns_once_when_it_overflows(world, caplog):
    def declare(app, worker):
        worker.limit = app.limit("logins", 5, per=60)

    [worker] = await Pool(world, declare).add()
    assert await on(worker, worker.limit.take("ada"))
    await asyncio.sleep(5)
    assert "no room" not in caplog.text
    limiter = worker.app._features.running(RateLimits).limiter
    now = round(worker.node._driver.loop.time() * SECOND)
    limiter.import_rows(full_table(worker.limit._rate.tag), now)
    for key in range(3):
        assert await on(worker, worker.limit.take(key))
        await asyncio.sleep(3)
    assert caplog.text.count("its busiest rate limit may refuse early") == 1
