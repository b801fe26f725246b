"""The rates of functions, and the data that the web page's view of apps must not have."""

import asyncio
import json

import pytest

import gossip
from gossip._admin import app_view
from gossip._admin.app_rates import recent_rates
from gossip._admin.by_worker import ByWorker
from gossip._admin.context import AdminContext
from gossip._admin.redaction import redacted
from gossip._admin.workers import Worker, runs_app
from gossip._runtime.remote.report_request import AppReport, Report
from gossip._store.rows import StoreError
from tests.support.catalog_nodes import node
from tests.support.site_workers import site, workers
from tests.support.waiting import until


def reporting(name, uptime, fast, slow=0, errors=0, pid=1):
    seconds = {"0.001": fast, "1": fast + slow, "+Inf": fast + slow, "sum": slow / 2}
    fields = {"calls_total": fast + slow, "errors_total": errors, "call_seconds": seconds}
    app = AppReport("serving", [], {"function": {"f": fields}}, {}, uptime)
    return Worker(member(name), Report("host", pid, "1", [], {}, {"site": app}))


def member(name):
    return gossip.Member(name, gossip.Address("127.0.0.1", 1))


def last_rates(*rounds):
    counters = {}
    return [asyncio.run(recent_rates(each, counters)) for each in rounds][-1].get(("site", "f"))


def test_rates_and_latency_cover_only_the_time_since_the_last_report():
    before, after = [reporting("a", 100, 5000, errors=7)], [reporting("a", 102, 5000, 10, 11)]
    assert last_rates(before) is None
    rates = last_rates(before, after)
    assert (rates["calls"], rates["errors"], rates["mean"], rates["p99"]) == (5, 2, 0.5, 1)


@pytest.mark.parametrize("order", [1, -1])
def test_a_percentile_has_the_finest_bound_that_all_workers_allow(order):
    def p99(*histograms):
        by = {str(number): {"seconds": it} for number, it in enumerate(histograms[::order])}
        return ByWorker(by).latency("seconds")["p99"]

    fine = {"0.0025": 0, "0.005": 100, "0.01": 100, "+Inf": 100, "sum": 0.3}
    assert p99({"0.0025": 100, "0.01": 100, "+Inf": 100, "sum": 0.1}, fine) == 0.005
    assert p99({"0.0025": 0, "0.01": 100, "+Inf": 100, "sum": 0.3}, fine) == 0.01


def test_a_timer_has_the_rates_of_its_runs():
    def timer(uptime, runs, exceptions):
        fields = {"due_entries": 1, "runs_total": runs, "exceptions_total": exceptions}
        app = AppReport("serving", [], {"function": {"f": fields}}, {}, uptime)
        return [Worker(member("a"), Report("host", 1, "1", [], {}, {"site": app}))]

    assert last_rates(timer(100, 5, 1), timer(102, 11, 3)) == {"calls": 3, "errors": 1}


def test_a_deploy_neither_lowers_nor_inflates_the_rate():
    before = [reporting(name, 100, 5000) for name in ("stays", "leaves", "restarts")]
    after = (
        reporting("stays", 102, 5020),
        reporting("restarts", 1, 3, pid=2),
        reporting("new", 2, 2),
    )
    assert last_rates(before, after)["calls"] == 10 + 3 + 1


def test_a_worker_that_has_missed_a_round_counts_from_its_last_report():
    blocked = [Worker(member("a"), error="no answer")]
    assert last_rates([reporting("a", 100, 0)], blocked) is None
    assert last_rates([reporting("a", 100, 0)], blocked, [reporting("a", 110, 50)])["calls"] == 5


async def test_the_page_gets_no_exception_of_the_agents_own_tasks():
    async with node("agent") as own:
        own._require_open().problems.dead_tasks["sync"] = "a task has failed: KeyError('secret')"
        [finding] = (await app_view.checkup(AdminContext(own)))[0]["findings"]
    assert finding["text"] == "a background task has failed; gossip doctor has the details"


def test_the_text_of_an_unknown_code_is_hidden():
    assert "secret" not in redacted(gossip.Problem(0, "of-a-later-release", "", "secret")).text


@pytest.mark.slow
async def test_the_page_gets_no_key_entry_or_text_of_an_exception(tmp_path):
    def faulty():
        declared = site()

        @declared.app.task(keys=["secret-key"])
        async def sync(key: str):
            raise LookupError("a secret text")

        return declared

    async with node("agent") as own, workers(own, "w", declare=faulty, store=str(tmp_path)) as [w]:
        await until(lambda: any(map(runs_app, own.alive())))
        calls = (w.render.at_owner(f"secret-{number}") for number in range(20))
        await asyncio.gather(*calls, return_exceptions=True)
        await until(lambda: any("secret-key" in each.text for each in w.node.problems()), 60)
        store = w.node._apps["site"].context.store
        store.report_unreadable("entries/site/count", b"secret-row", "it is odd")
        store._on_failure(StoreError("the row secret-row is locked"))
        store.error = "the row secret-row is locked"
        context = AdminContext(own)
        shown = [await app_view.apps(context, {}), (await app_view.checkup(context))[0]]
    [app], checkup = shown
    for findings in app["findings"], checkup["findings"]:
        assert {it["code"] for it in findings} >= {
            "function-error",
            "handover",
            "store",
            "task-error",
        }
    assert app["stores"][0]["fails"]
    assert "secret" not in json.dumps(shown)
