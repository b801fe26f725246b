"""What becomes of a crash: by the events of members, and by the reports of workers."""

import json
import time
from dataclasses import replace
from itertools import permutations
from types import SimpleNamespace

import pytest

from gossip import Address, Status
from gossip._admin import limits
from gossip._admin.roster import find_workers, judge, learn
from gossip._admin.workers import Worker, app_digest, app_digests, served_digests
from gossip._runtime.remote.report_request import AppReport, Report, decode_crashes, encode_crashes
from gossip._serf.crash_log import CrashLog, Outcome
from gossip._serf.limits import CRASHES_MAX
from tests.support.site_workers import app_member

SITE = app_digest("site")


class Pool:
    """Its clock begins five minutes ago."""

    def __init__(self, *workers):
        self.now = time.monotonic() - 300
        self.log, self.rows, self.starts, self.incarnation = CrashLog(self.now), {}, {}, 0
        for name in workers:
            self.start(name)
        self.now += 60

    def start(self, name, *apps, host="10.0.0.1", after=0.1):
        self.now += after
        self.incarnation += 1
        member = app_member(name, *apps or ["site"], incarnation=self.incarnation, since=self.now)
        self.rows[name] = replace(member, address=Address(host, self.incarnation))
        self.starts[name] = self.now, apps or ["site"]
        self.log.on_alive(self.rows[name], self.now)

    def crash(self, *names, has_ended=True, after=0.1):
        self.now += after
        for name in names:
            self.rows[name] = replace(self.rows[name], status=Status.FAILED, since=self.now)
            self.log.on_failed(self.rows[name], self.now, has_ended=has_ended)

    def stop(self, name):
        self.log.on_alive(replace(self.rows[name], meta=b""), self.now)
        self.log.on_left(replace(self.rows.pop(name), meta=b""))

    def force_leave(self, name):
        self.log.on_left(self.rows.pop(name))

    def answer(self, member, phase):
        began, apps = self.starts[member.name]
        phase = "client" if len(apps) > 1 else phase
        reports = {apps[0]: AppReport(phase, [], {}, {}, self.now + 1 - began)}
        return Worker(member, Report("host", 1, "", [], {}, reports), asked_at=self.now + 1)

    async def roster(self, phase="serving"):
        live = [each for each in self.rows.values() if each.status != "failed"]
        return await judge(self.log, [*self.rows.values()], [self.answer(it, phase) for it in live])

    async def state(self, phase="serving"):
        """The lost workers, and the codes of the app's problems."""
        roster = await self.roster(phase)
        return sorted(roster.lost), [each.code for each in roster.problems.get(SITE, ())]


async def test_an_app_is_stopped_once_the_worker_that_outlived_a_crash_has_left():
    pool = Pool("a", "b")
    pool.crash("a")
    assert await pool.state() == (["a"], [])
    pool.stop("b")
    assert (await pool.roster()).apps == {}


async def test_an_app_is_down_if_its_last_worker_has_failed():
    pool = Pool("a", "b", "c")
    pool.crash("a")
    pool.stop("b")
    pool.crash("c")
    assert await pool.state() == (["a", "c"], ["members"])


async def test_an_app_is_down_until_each_of_its_failed_workers_is_removed():
    pool = Pool("a", "b")
    pool.crash("a")
    pool.crash("b")
    pool.force_leave("b")
    assert await pool.state() == (["a"], ["members"])
    pool.force_leave("a")
    assert await pool.state() == ([], [])


async def test_neither_a_client_nor_a_worker_that_is_starting_ends_an_outage():
    pool = Pool("a")
    pool.crash("a")
    pool.start("script", "site", "site")
    pool.stop("script")
    pool.start("b")
    assert await pool.state("starting") == (["a"], ["members"])
    assert await pool.state() == ([], [])


async def test_an_app_with_only_clients_has_a_problem():
    pool = Pool()
    pool.start("script", "site", "site")
    assert await pool.state() == ([], ["no-worker"])


@pytest.mark.parametrize(
    ("app", "host", "lost"),
    [("site", "10.0.0.1", []), ("site", "10.0.0.2", ["a"]), ("shop", "10.0.0.1", ["a"])],
)
async def test_only_a_newer_worker_of_that_app_on_that_machine_makes_a_crash_good(app, host, lost):
    pool = Pool("a", "b")
    pool.crash("a")
    pool.start("c", app, host=host)
    roster = await pool.roster()
    assert (sorted(roster.lost), roster.replaced) == (lost, {"a"} - {*lost})


@pytest.mark.parametrize(("early", "lost"), [(1, []), (20, ["a"])])
async def test_a_replacement_may_start_just_before_the_crash_is_noticed(early, lost):
    pool = Pool("a", "b")
    pool.start("c")
    pool.crash("a", after=early)
    assert await pool.state() == (lost, [])


async def test_a_sibling_replaces_no_worker_that_crashes_at_its_start():
    pool = Pool()
    pool.start("a")
    pool.start("b")
    pool.crash("a", after=1)
    assert await pool.state() == (["a"], [])


async def test_a_replacement_does_not_also_count_for_the_next_crash():
    pool = Pool("a", "b")
    pool.crash("a")
    pool.start("c")
    pool.crash("b", after=1)
    assert await pool.state() == (["b"], [])


async def test_a_crash_stays_history_after_its_replacement_has_ended():
    for end, lost in (Pool.stop, []), (Pool.crash, ["c"]):
        pool = Pool("a", "b")
        pool.crash("a")
        pool.start("c")
        end(pool, "c")
        assert await pool.state() == (lost, [])


async def test_a_newer_worker_that_stops_does_not_hide_one_that_hangs():
    pool = Pool("a", "b")
    pool.crash("a", has_ended=False)
    pool.start("script")
    pool.stop("script")
    hanging = Worker(pool.rows["a"], error="no answer", is_blocked=True)
    answers = [pool.answer(pool.rows["b"], "serving"), hanging]
    roster = await judge(pool.log, [*pool.rows.values()], answers)
    assert [each.status_in(SITE) for each in roster.apps[SITE]] == ["serving", "blocked"]


@pytest.mark.parametrize(
    ("days", "host", "asked"),
    [(0.5, "10.0.0.2", ["a"]), (2, "10.0.0.1", ["a"]), (2, "10.0.0.2", [])],
)
async def test_a_worker_is_not_asked_for_ever_if_its_machine_has_no_member(days, host, asked):
    pool, failed = Pool("b"), []
    pool.start("a", host=host)
    pool.crash("a", has_ended=False, after=-days * 86400)

    async def ask(members, _):
        failed.extend(each.name for each in members if each.status == "failed")
        return []

    source = SimpleNamespace(log=pool.log, members=pool.rows.values, ask=ask, sends_reports=bool)
    await find_workers(source)
    assert failed == asked


async def test_to_a_restarted_node_the_old_workers_do_not_look_like_replacements():
    pool = Pool("a", "b", "c")
    pool.crash("a")
    [crash], pool.log = pool.log.of_app(SITE), CrashLog(pool.now + 10)
    pool.log.add(crash)
    for name in "bc":
        pool.log.on_alive(pool.rows[name], pool.now + 11)
    pool.crash("b", after=20)
    assert await pool.state() == (["a", "b"], [])


@pytest.mark.parametrize(("has_ended", "codes"), [(True, ["crashes"]), (False, [])])
async def test_three_crashes_in_a_row_are_a_problem_but_three_partitions_are_not(has_ended, codes):
    pool = Pool("a")
    for _ in range(3):
        assert await pool.state() == ([], [])
        pool.crash("a", has_ended=has_ended)
        pool.start("a")
    assert await pool.state() == ([], codes)


async def test_workers_that_are_killed_together_count_once_and_old_crashes_not_at_all(monkeypatch):
    pool = Pool(*"abcd")
    for name in "abcd":
        pool.crash(name)
    for name in "ef":
        pool.start(name)
        assert await pool.state() == ([], [])
        pool.crash(name)
    pool.start("g")
    assert await pool.state() == ([], ["crashes"])
    monkeypatch.setattr(limits, "CRASH_LOOP_SECONDS", 60)
    assert await pool.state() == ([], [])


async def test_forgotten_crashes_do_not_return_from_the_member_table(monkeypatch):
    monkeypatch.setattr(limits, "CRASH_LOOP_SECONDS", 0)
    pool = Pool()
    for number in range(2 * CRASHES_MAX):
        pool.start(f"w{number}")
        pool.crash(f"w{number}")
    roster = await pool.roster()
    assert (len(roster.lost), len(roster.replaced)) == (1, 2 * CRASHES_MAX - 1)
    assert len(pool.log.of_app(SITE)) <= CRASHES_MAX


def test_logs_can_be_merged_in_any_order():
    pool = Pool("a")
    pool.crash("a")
    [seen] = pool.log.of_app(SITE)
    accounts = [
        seen._replace(pid=7),
        seen._replace(outcome=Outcome.SETTLED, at=seen.at + 20),
        seen._replace(incarnation=0, began=None, has_ended=False, at=seen.at + 5),
    ]
    for order in permutations(accounts):
        log = CrashLog()
        for each in order:
            log.add(each)
        assert log.of_app(SITE) == [seen._replace(pid=7, outcome=Outcome.SETTLED)]


def test_a_crash_keeps_its_fields_and_its_age_in_json():
    pool = Pool("a")
    pool.log.note_pid("a", 7)
    pool.log.add_names(["site"])
    pool.crash("a")
    [sent] = pool.log.latest()
    text = json.dumps(encode_crashes([sent], pool.log.names.values()))
    [got], names = decode_crashes(json.loads(text), time.monotonic())
    assert (got._replace(at=sent.at, began=sent.began), got.pid, names) == (sent, 7, ["site"])
    assert (got.at, got.began) == pytest.approx((sent.at, sent.began), abs=5)


@pytest.mark.parametrize(("stopped", "codes"), [((), ["members"]), ((SITE,), [])])
async def test_a_member_without_a_crash_log_is_a_witness_too(stopped, codes):
    failed = [(app_member("a", "site", status=Status.FAILED), 100.0)]
    report = Report("host", 1, "", [], {}, {}, failed=failed, stopped=frozenset(stopped))
    pool = Pool()
    for _ in range(2):
        await learn(pool.log, [Worker(app_member("old"), report, asked_at=time.monotonic())])
    assert ((await pool.state())[1], len(pool.log.of_app(SITE))) == (codes, 1)


def test_a_client_announces_its_app_but_does_not_serve_it():
    member = app_member("a", "site", "site", "shop")
    assert app_digests(member) == {SITE, app_digest("shop")}
    assert served_digests(member) == {app_digest("shop")}
