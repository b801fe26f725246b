"""What the agent decides about a pool for its web page, without a browser."""

import asyncio
import os

import pytest

import gossip
from gossip._admin import app_view, limits
from gossip._admin.app_health import app_health
from gossip._admin.roster import judge
from gossip._admin.workers import Worker, runs_app, served_digests
from gossip._runtime.remote import remote_probe
from gossip.catalog import TTL, Check, Health
from gossip.catalog.records import CHECK, write_check
from gossip.servers.http import ui_data, ui_reports
from gossip.servers.http.ui_feed import UIFeed
from gossip.servers.http.ui_readings import Reading
from gossip.servers.http.ui_state import UIState
from gossip.servers.http.ui_verdict import NEWS_SECONDS, Known, verdict
from tests.support.catalog_nodes import node, services
from tests.support.dns_pool import Instance, Pool
from tests.support.http_client import ask, server
from tests.support.page_data import Page
from tests.support.site_workers import app_member, seats, site, summaries_of, worker, workers
from tests.support.waiting import until

NOW = 100_000.0
AGENT = {"ready": True, "not_synced": "", "isolated": False, "now": NOW}
QUICK = {"probe_interval": 0.2, "probe_timeout": 0.1}


def finding(level, *names, code="blocked"):
    return {"level": level, "code": code, "text": f"a {code}", "workers": names}


def app(name, findings=(), **statuses):
    return {"name": name, "is_checked": True, **app_health(statuses, findings)}


def failed(age):
    return {"w0": {"status": "failed", "since": NOW - age, "why": None}}


def headline(members=(), services=(), **more):
    more.setdefault("checked_at", NOW)
    return verdict(Known(AGENT, dict(members), dict(services), {}, **more))["headline"]


def test_an_app_with_a_frozen_and_a_killed_worker_has_two_of_four():
    site = app("site", [finding("FAIL", "w1")], w0="failed", w1="blocked", w2="alive", w3="alive")
    found = headline(failed(5), apps=[site])
    assert [found[it] for it in ("kind", "name", "well", "all")] == ["app", "site", 2, 4]


@pytest.mark.parametrize(
    ("statuses", "level", "is_down"),
    [
        (["failed", "blocked"], "FAIL", True),
        (["failed", "client"], "FAIL", True),
        (["failed", "starting"], "FAIL", True),
        (["failed", "serving"], "WARN", False),
        (["starting"], None, False),
        (["client"], None, False),
    ],
)
def test_an_app_is_down_if_no_worker_that_could_serve_answers(statuses, level, is_down):
    health = app_health(dict(enumerate(statuses)), [])
    assert (health["level"], health["is_down"]) == (level, is_down)


def test_a_client_is_not_counted_as_a_worker():
    [found] = headline(failed(5), apps=[app("site", w0="failed", w1="alive", c="client")])["apps"]
    assert (found["well"], found["all"]) == (1, 2)


async def test_the_summary_of_an_app_whose_workers_have_all_failed_has_a_failure():
    member = app_member("w", "site", status=gossip.Status.FAILED)
    [summary] = await summaries_of([Worker(member)])
    first = summary["findings"][0]
    assert (first["level"], first["text"][:16]) == ("FAIL", "the app is down:")
    assert "gossip app NAME --dismiss" in first["text"]


@pytest.mark.parametrize(
    ("level", "age", "checked_ago", "first"),
    [
        ("FAIL", 3600, 0, "app"),
        ("WARN", NEWS_SECONDS + 1, 0, "app"),
        ("WARN", 5, 0, "failed"),
        ("FAIL", 5, 9, "failed"),
        ("OVER", 3600, 0, "failed"),
    ],
)
def test_what_goes_wrong_now_comes_before_an_earlier_crash(level, age, checked_ago, first):
    apps = [app("shop", [finding(level, "s1")], s1="alive"), app("site", w0="failed", w1="alive")]
    assert headline(failed(age), apps=apps, checked_at=NOW - checked_ago)["kind"] == first


class Catalog:
    """The service `web` on the members `a` and `b`, in the tables of a feed."""

    def __init__(self):
        self.state, self.pool = UIState(), Pool(nodes={"a": "10.0.0.1", "b": "10.0.0.2"})
        self.feed = UIFeed(self.state)
        self.pool.register("web", [Instance("a"), Instance("b")])
        self.feed.apply_catalog(self.pool.catalog, 0.0)

    def report(self, now, output, id="up", service_id="web1", **fields):
        check = Check(id, id, Health.CRITICAL, output, service_id=service_id, **fields)
        record = gossip.Record("b", CHECK + id, write_check(check))
        self.pool.catalog.learn(CHECK, gossip.RecordChanged(record))
        self.feed.apply_catalog(self.pool.catalog, now)

    def crash(self, *, is_deferred=False):
        member = gossip.Member("b", gossip.Address("10.0.0.2", 7946), status=gossip.Status.FAILED)
        event = gossip.MemberFailed(member, "a", 0, 0.0, "crashed")
        if not is_deferred:
            self.pool.catalog.learn_members(event)
        self.feed.apply_event(event, 2.0, 0.0)
        self.feed.apply_catalog(self.pool.catalog, 2.0)

    def instance(self):
        return self.state.get("services", "web")["instances"]["b/web1"]

    def headline(self, **more):
        return headline(self.state.rows("members"), self.state.rows("services"), **more)


def test_a_new_warning_comes_before_an_earlier_crash_that_has_cost_a_service_an_instance():
    catalog = Catalog()
    catalog.crash()
    assert catalog.headline()["affected"] == 1
    shop = app("shop", [finding("WARN", "s1")], s1="alive")
    assert catalog.headline(apps=[shop])["kind"] == "app"


def test_the_crash_of_a_member_replaces_the_output_of_its_failing_check():
    catalog = Catalog()
    catalog.report(1.0, "disk full")
    assert catalog.headline()["instance"]["problems"][0]["output"] == "disk full"
    catalog.crash()
    found = catalog.headline()
    assert (found["kind"], found["why"]["cause"], found["affected"]) == ("failed", "crashed", 1)
    assert catalog.instance()["cut_off"] == "failed"


def test_a_crash_replaces_the_output_of_a_check_while_the_catalog_defers_it():
    catalog = Catalog()
    catalog.report(1.0, "disk full")
    catalog.crash(is_deferred=True)
    found = catalog.headline()
    assert (found["kind"], found.get("affected"), found.get("others")) == ("failed", 1, [])


def test_the_output_of_a_check_has_the_time_at_which_it_arrived():
    catalog = Catalog()
    catalog.report(10.0, "first")
    catalog.report(20.0, "other", id="second")
    assert {it["output"]: it["at"] for it in catalog.instance()["problems"]} == {
        "first": 10,
        "other": 20,
    }
    catalog.report(30.0, "next")
    assert sorted(it["at"] for it in catalog.instance()["problems"]) == [20, 30]


def test_a_service_in_maintenance_is_a_note_unless_a_check_fails_too():
    catalog = Catalog()
    catalog.report(1.0, "", id="planned", type="maintenance", notes="new disk")
    found = catalog.headline()
    assert (found["kind"], found["level"]) == ("maintenance", "NOTE")
    assert (found["names"], found["node"], found["check"]["notes"]) == (["web"], "b", "new disk")
    service = catalog.state.get("services", "web")
    assert (service["status"], service["up"]) == ("maintenance", 1)
    catalog.report(2.0, "disk full")
    assert catalog.headline()["level"] == "FAIL"


def test_an_instance_in_maintenance_does_not_hide_the_warning_of_another():
    catalog = Catalog()
    catalog.report(1.0, "", id="planned", type="maintenance", notes="new disk")
    check = Check("up", "up", Health.WARNING, "slow", service_id="web0")
    record = gossip.Record("a", CHECK + "up", write_check(check))
    catalog.pool.catalog.learn(CHECK, gossip.RecordChanged(record))
    catalog.feed.apply_catalog(catalog.pool.catalog, 2.0)
    found = catalog.headline()
    assert (found["kind"], found["level"], found["nodes"]) == ("services", "WARN", ["a"])


def test_the_feed_calls_maintenance_by_its_name():
    catalog = Catalog()
    catalog.report(1.0, "", service_id="", type="maintenance", notes="new disk")
    items = catalog.state.rows("news").values()
    assert {(it["kind"], it["text"], *it["nodes"]) for it in items} == {
        ("maintenance", "new disk", "b")
    }


async def overview(admin):
    return await app_view.overview(admin, await judge(admin.crashes, admin.node.members(), []), {})


def news(served):
    items = served.page._state.rows("news").values()
    return {(each["kind"], node) for each in items for node in each["nodes"]}


async def test_the_first_sync_with_an_older_pool_is_no_news_but_what_follows_is(monkeypatch):
    monkeypatch.setattr(ui_data, "SYNC_SECONDS", 3600)
    async with services("b") as b, server("a") as a:
        await b.register("old", check=TTL(3600))
        await b.node.join(str(a.services.node.address))
        [old] = (await Page(a).changes("services"))["services"]["old"]["instances"].values()
        await until(lambda: a.page._has_met_older)
        assert (old["since"], news(a)) == (None, set())
    monkeypatch.setattr(ui_data, "SYNC_SECONDS", 0.01)
    async with node("b") as b, server("a") as a:
        await b.join(str(a.services.node.address))
        await until(lambda: a.page._has_synced)
        async with node("c", a.services.node):
            await until(lambda: "c" in a.page.feed.names)
            assert news(a) == {("joined", "c")}


async def test_a_member_that_is_younger_than_the_agent_is_news_and_an_older_one_is_not(monkeypatch):
    monkeypatch.setattr(ui_data, "SYNC_SECONDS", 3600)
    async with node("old") as old, server("a") as a, services("b") as b:
        await b.register("web", check=TTL(3600))
        await b.node.join(str(a.services.node.address))
        await until(lambda: news(a) == {("joined", "b"), ("registered", "b")})
        await old.join(str(a.services.node.address))
        await until(lambda: a.page._has_met_older)
        assert ("joined", "old") not in news(a)


@pytest.mark.slow
async def test_an_app_keeps_its_name_and_its_failed_workers_although_no_page_was_open(monkeypatch):
    monkeypatch.setattr(limits, "FAILED_WARNS_SECONDS", 0)
    async with server("a", **QUICK) as a, node("stays", own := a.services.node, **QUICK):
        async with workers(own, "w1", "w2", **QUICK) as started:
            await until(
                lambda: a.page._admin.crashes.names and sum(map(runs_app, own.alive())) == 2
            )
            await asyncio.gather(*(each.node.close() for each in started))
        found = await Page(a).value("verdict", such=lambda it: it["apps"][0]["is_down"])
        [view] = (await Page(a).value("apps"))["apps"]
    assert (found["headline"]["kind"], found["headline"]["names"]) == ("apps-down", ["site"])
    assert (view["name"], view["level"], len(view["workers"])) == ("site", "FAIL", 2)


@pytest.mark.slow
async def test_errors_from_before_the_page_was_opened_have_their_total():
    async with server("a") as a, workers(a.services.node, "w") as [w]:
        calls = map(w.render.at_owner, ["a", "b", "c", "secret"] * 3)
        await asyncio.gather(*calls, return_exceptions=True)
        await until(lambda: a.page._admin.crashes.names)
        found = await Page(a).value("verdict", such=lambda it: it["checked_at"])
        [view] = (await Page(a).value("apps"))["apps"]
    assert (found["apps"][0]["errors"], found["apps"][0]["exceptions"]) == (3, 3)
    assert [each["failures"] for each in view["functions"]] == [0, 3]


@pytest.mark.slow
async def test_a_worker_without_a_report_has_its_pid(monkeypatch):
    async def blocked(*_):
        raise remote_probe.NoResponseError("it does not answer")

    async with server("a") as a, workers(a.services.node, "w"):
        await until(lambda: a.page._admin.crashes.names)
        monkeypatch.setattr(remote_probe, "report_at", blocked)
        [view] = await app_view.apps(a.page._admin, {})
    assert [(it["status"], it["pid"]) for it in view["workers"]] == [("blocked", os.getpid())]


@pytest.mark.parametrize(
    ("members", "apps", "first"),
    [
        (failed(5), [], "failed"),
        ({}, [app("site", [finding("WARN", "w1")], w1="alive")], "app"),
        ({}, [], "maintenance"),
    ],
)
def test_maintenance_is_the_headline_only_if_nothing_is_wrong(members, apps, first):
    nodes = {"b": {"name": "b", "status": "maintenance", "problems": [{}]}}
    found = verdict(Known(AGENT, members, {}, nodes, apps, checked_at=NOW))
    assert found["headline"]["kind"] == first


@pytest.mark.slow
async def test_the_doctor_looks_again_soon_when_a_failed_member_is_back():
    async with server("a", **QUICK) as a, node("b", own := a.services.node, **QUICK) as b:
        bind, reading = str(b.address), Reading(a.page._admin, "")
        await own.wait_for(2)
        await b.close()
        await until(lambda: own.member("b").status == "failed")
        doctor = ui_reports.REPORTS["doctor"]
        await doctor.read(reading)
        assert doctor.pause(reading) == ui_reports.DOCTOR_SECONDS
        async with node("b", own, bind=bind, **QUICK):
            await own.wait_for(2)
            assert doctor.pause(reading) == ui_reports.LOSS_SECONDS


async def test_an_external_service_is_news_at_an_agent_without_peers():
    async with server("a") as a:
        body = {"Node": "db", "Address": "127.0.0.9", "Service": {"Service": "sql"}}
        await ask(a.address, "catalog/register", body)
        tables = await Page(a).changes("services")
    assert "registered" in [each["kind"] for each in tables["news"].values()]


@pytest.mark.slow
async def test_a_client_does_not_replace_the_failed_workers_of_its_app(monkeypatch):
    monkeypatch.setattr(limits, "FAILED_WARNS_SECONDS", 0)
    async with (
        server("a", **QUICK) as a,
        node("client", own := a.services.node, **QUICK) as client,
        site().app.run(client, serve=False),
    ):
        async with workers(own, "w", **QUICK):
            await until(lambda: sum(map(runs_app, own.alive())) == 2)
        await until(lambda: len(own.alive()) == 2)
        found = await Page(a).value("verdict", such=lambda it: it["checked_at"])
        [view] = await app_view.apps(a.page._admin, {})
        assert (found["headline"]["kind"], view["level"]) == ("apps-down", "FAIL")
        async with workers(own, "next", **QUICK):
            await until(lambda: sum(map(runs_app, own.alive())) == 2)
            [view] = await app_view.apps(a.page._admin, {})
    assert [each["name"] for each in view["workers"]] == ["client", "next"]
    assert view["live_workers"] == 1


@pytest.mark.slow
async def test_a_killed_client_takes_no_app_down_but_a_worker_with_its_name_does():
    async with server("a", **QUICK) as a, node("stays", own := a.services.node, **QUICK):
        admin = a.page._admin
        async with node("x", own, **QUICK) as client, site().app.run(client, serve=False):
            await until(lambda: admin.crashes.names)
            bind = str(client.address)
            await client.close()
        await until(lambda: own.member("x").status == "failed")
        assert (await overview(admin), await app_view.apps(admin, {})) == ([], [])
        async with workers(own, "x", bind=bind, **QUICK):
            await until(lambda: served_digests(own.member("x")))
        await until(lambda: own.member("x").status == "failed")
        assert [each["is_down"] for each in await overview(admin)] == [True]


@pytest.mark.slow
async def test_an_app_that_is_stopped_after_a_crash_is_not_down_until_it_crashes_again():
    async with server("a", **QUICK) as a, node("stays", own := a.services.node, **QUICK):
        admin = a.page._admin

        async def crash(name):
            async with worker(name, own, seats, **QUICK) as started:
                await until(lambda: own.member(name) and runs_app(own.member(name)))
                await started.node.close()
            await until(lambda: own.member(name).status == "failed")

        await crash("first")
        assert [each["is_down"] for each in await overview(admin)] == [True]
        async with worker("stops", own, seats, **QUICK):
            await until(lambda: any(map(runs_app, own.alive())))
            await crash("second")
        await until(lambda: own.member("stops").status == "left")
        assert (await overview(admin), await app_view.apps(admin, {})) == ([], [])
        await crash("third")
        assert [each["is_down"] for each in await overview(admin)] == [True]


@pytest.mark.slow
async def test_the_name_of_an_app_is_learned_without_asking_its_failed_workers(monkeypatch):
    async with (
        server("a", **QUICK) as a,
        workers(own := a.services.node, "w", "gone", **QUICK) as (w, gone),
    ):
        await until(lambda: sum(map(runs_app, w.node.alive())) == 2)
        address, can_report = gone.node.address, remote_probe.can_report
        await gone.node.close()
        await until(lambda: len(own.alive()) == len(w.node.alive()) == 2)

        async def unless_gone(member, *arguments):
            if member.address == address:
                await asyncio.Event().wait()  # its machine is down
            return await can_report(member, *arguments)

        monkeypatch.setattr(remote_probe, "can_report", unless_gone)
        a.page._admin.crashes.names.clear()
        assert await app_view.learn_names(a.page._admin)


@pytest.mark.slow
async def test_a_fault_of_a_workers_own_network_is_one_of_its_app():
    async with server("a") as a, workers(own := a.services.node, "w") as [w]:
        await until(lambda: any(map(runs_app, own.alive())))
        w.node._require_open().problems.note("seeds", "", "no seed answers")
        found = await Page(a).value("verdict", such=lambda it: it["checked_at"])
    assert (found["level"], found["apps"][0]["workers"]) == ("FAIL", {"w": "FAIL"})


@pytest.mark.slow
async def test_the_finding_of_an_app_hides_no_other_with_its_code():
    async with server("a") as a, workers(own := a.services.node, "w") as [w]:
        await until(lambda: any(map(runs_app, own.alive())))
        context = w.node._apps["site"].context
        context.note_problem("handover", "count/stale", "was paused", variant="past")
        context.note_problem("user", "", "runs as another user")
        w.node._require_open().problems.note("handover", "entries/retired/count", "keeps rows")
        own._require_open().problems.note("user", "", "the agent runs as another user")
        findings = (await app_view.checkup(a.page._admin))[0]["findings"]
    assert sorted((each["code"], each["level"]) for each in findings) == [
        ("handover", "OVER"),
        ("handover", "WARN"),
        ("user", "WARN"),
        ("user", "WARN"),
    ]


@pytest.mark.slow
async def test_the_view_of_apps_begins_with_the_worst():
    async with (
        server("a") as a,
        worker("well", own := a.services.node, seats),
        workers(own, "ill") as [ill],
    ):
        await until(lambda: sum(map(runs_app, own.alive())) == 2)
        ill.node._apps["site"].context.note_problem("overload", "count", "has a fault")
        views = await app_view.apps(a.page._admin, {})
    assert [each["name"] for each in views] == ["site", "seats"]


def test_the_instance_of_a_replaced_worker_is_no_failure_of_its_service():
    catalog = Catalog()
    catalog.crash()
    catalog.feed.set_replaced({"b"}, catalog.pool.catalog)
    assert [*catalog.state.get("services", "web")["instances"]] == ["a/web0"]
    assert catalog.headline()["kind"] == "well"
