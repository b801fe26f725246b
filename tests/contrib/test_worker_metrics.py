"""The metrics route of each web framework, and the alert rules for it."""

import asyncio
import json
import os
import re
import shutil
import subprocess
import sys
from itertools import dropwhile
from pathlib import Path

import anyio.to_thread
import httpx
import pytest
from fastapi import Depends, FastAPI, Header, HTTPException
from prometheus_client import generate_latest
from prometheus_client.core import GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.parser import text_string_to_metric_families

import gossip
import gossip.sim
from gossip._io import slices
from gossip.catalog import Services
from gossip.cli.main import COMMANDS
from gossip.contrib import _worker_metrics
from gossip.contrib._metrics_page import STEP_SAMPLES, MetricsPage
from gossip.contrib.fastapi import lifespan, metrics, router
from gossip.contrib.httpx import AsyncTransport
from gossip.contrib.prometheus import GossipCollector
from tests.app.pool import Pool, on
from tests.support.manual import ROOT
from tests.support.nodes import SECONDS_MAX, blocking_node, own_loopback, serf_node
from tests.support.processes import need
from tests.support.slices import pause_after_each_item
from tests.support.waiting import fault_lasts

ALERTS = ROOT / "examples/prometheus/app_alerts.yml"
REQUIRED = os.environ.get("GOSSIP_REQUIRE_EXAMPLES", "0") not in ("", "0")
needs_promtool = pytest.mark.skipif(
    shutil.which("promtool") is None and not REQUIRED, reason="needs promtool"
)


def declare(app, worker):
    @app.function(handover=gossip.Entries[str, int]())
    async def add(user: str) -> None:
        pass

    @app.cache(ttl=60)
    async def price(item: str) -> int:
        return 1

    @app.every(60)
    async def invoices():
        pass

    @app.task
    async def listen():
        await asyncio.Event().wait()

    worker.settings = {"state": True}
    app.presence('a "name"\\ with é')
    worker.add, worker.price, worker.logins = add, price, app.limit("logins", 5, per=60)


def samples(text):
    return [each for family in text_string_to_metric_families(text) for each in family.samples]


def by_worker(text, name, /, **labels):
    found = [it for it in samples(text) if it.name == name and labels.items() <= it.labels.items()]
    return {each.labels["worker"]: each.value for each in found}


async def scrape(worker):
    return (await on(worker, _worker_metrics.scrape(worker.node))).decode()


async def request_unreachable_service(node):
    async with (
        Services(node) as services,
        httpx.AsyncClient(transport=AsyncTransport(services)) as client,
    ):
        await services.register("web", port=8000)
        with pytest.raises(httpx.TransportError):
            await client.get("http://web/")


@pytest.fixture(scope="module")
def exported():
    """A scrape of two workers that have used each feature."""
    texts = []

    async def story(world):
        workers = await Pool(world, declare).add(2)
        for each in workers:
            for use in each.add.at_owner, each.price.get, each.logins.take:
                await on(each, use("ada@example.org"))
        await on(workers[0], request_unreachable_service(workers[0].node))
        texts.append(await scrape(workers[0]))

    gossip.sim.World(1).play(story)
    return texts[0]


def test_each_sample_has_its_worker_and_none_has_a_key(exported):
    assert by_worker(exported, "gossip_app_function_calls_total") == {"w0": 1, "w1": 1}
    assert by_worker(exported, "gossip_worker_up") == {"w0": 1, "w1": 1}
    assert [it.name for it in samples(exported) if "worker" not in it.labels] == [
        "gossip_workers_skipped"
    ]
    assert "ada@" not in exported
    assert len(by_worker(exported, "gossip_app_presence_entries", name='a "name"\\ with é')) == 2


@gossip.sim.test(seeds=1)
async def test_a_task_that_keeps_raising_counts_as_a_problem(world):
    def declare_failing(app, worker):
        @app.task
        async def poll():
            raise OSError

    [worker] = await Pool(world, declare_failing).add()
    await world.until(worker.node.problems)
    text = await scrape(worker)
    assert by_worker(text, "gossip_worker_problems", code="task-error") == {"w0": 1}
    assert by_worker(text, "gossip_worker_problems", code="function-error") == {"w0": 0}


@needs_promtool
def test_promtool_accepts_the_metrics(exported):
    command = ["promtool", "check", "metrics"]
    done = subprocess.run(command, input=exported, capture_output=True, text=True)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


def test_the_alerts_name_metrics_and_commands_that_exist(exported):
    rules, found = ALERTS.read_text(), samples(exported)
    assert {*re.findall(r"gossip_\w+", rules)} <= {each.name for each in found}
    codes = {code for each in re.findall(r'code=~?"(.*?)"', rules) for code in each.split("|")}
    assert set() < codes <= {each.labels.get("code") for each in found}
    assert set() < {*re.findall(r"`gossip ([a-z-]+)", rules)} <= COMMANDS.keys()


def dashboard_queries():
    panels = json.loads(ALERTS.with_name("dashboard.json").read_text())["panels"]
    of_workers = dropwhile(lambda each: each["title"] != "Apps", panels)
    return [target["expr"] for panel in of_workers for target in panel.get("targets", [])]


def test_the_dashboard_names_metrics_that_exist(exported):
    named = {*re.findall(r"gossip_\w+", " ".join(dashboard_queries()))}
    assert set() < named <= {each.name for each in samples(exported)}


@needs_promtool
def test_promtool_accepts_the_queries_of_the_dashboard(tmp_path):
    queries = [each.replace("$__rate_interval", "1m") for each in dashboard_queries()]
    rules = [{"record": f"query{number}", "expr": each} for number, each in enumerate(queries)]
    path = tmp_path / "rules.yml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", path], check=True)


@needs_promtool
def test_every_alert_fires():
    tests = Path(__file__).with_name("app_alerts.yml")
    names = re.findall(r"- alert: (\w+)", ALERTS.read_text())
    assert names == re.findall(r'{alertname="(\w+)"}', tests.read_text())
    done = subprocess.run(["promtool", "test", "rules", tests], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_stalled_worker_is_down_and_scrapes_share_a_recent_result(world):
    first, second, stalled = await Pool(world, declare).add(3)
    second.node._apps["test"].context.note_problem("overload", "add", "is overloaded")
    world.stall(stalled.host, 3)
    loop = asyncio.get_running_loop()
    began, impatient = loop.time(), on(first, _worker_metrics.scrape(first.node))
    await fault_lasts(0.1)
    impatient.cancel()
    text = await scrape(first)
    assert loop.time() - began < _worker_metrics.TIMEOUT_SECONDS + 0.05
    assert by_worker(text, "gossip_worker_up") == {"w0": 1, "w1": 1, "w2": 0}
    assert by_worker(text, "gossip_worker_problems", code="overload") == {"w0": 0, "w1": 1}
    await fault_lasts(_worker_metrics.CACHE_SECONDS - 0.1)
    assert await scrape(first) == text
    await fault_lasts(0.2)
    assert by_worker(await scrape(first), "gossip_worker_up") == {"w0": 1, "w1": 1, "w2": 1}


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_worker_whose_metrics_cannot_be_read_spoils_no_other(world):
    first, second = await Pool(world, declare).add(2)
    second.node._apps["test"].stats = lambda: {"function": {"add": {"running": "many"}}}
    assert by_worker(await scrape(first), "gossip_worker_up") == {"w0": 1, "w1": 0}


@gossip.sim.test(seeds=1)
async def test_a_scrape_in_the_smallest_slices_has_the_samples_of_the_collector(world, monkeypatch):
    def declare_many(app, worker):
        for number in range(_worker_metrics.STEP_DECLARATIONS + 1):

            async def function(key: str) -> None: ...

            function.__name__ = f"f{number}"
            app.function()(function)

    def series(text, **labels):
        return sorted((it.name, sorted((it.labels | labels).items())) for it in samples(text))

    first, second = await Pool(world, declare_many).add(2)
    pause_after_each_item(monkeypatch.setattr)
    text = await scrape(first)
    whole = generate_latest(GossipCollector(second.node)).decode()
    of_second = [it for it in series(text) if ("worker", "w1") in it[1]]
    assert [it for it in of_second if "_worker_" not in it[0]] == series(whole, worker="w1")
    names = [each.name for each in text_string_to_metric_families(text)]
    assert len(names) == len(set(names))


@gossip.sim.test(seeds=1)
async def test_a_scrape_reads_several_reports_in_one_slice(world, monkeypatch):
    pauses, next_turn = [], slices.Pace.next_turn

    def counted(pace):
        pauses.append(pace)
        return next_turn(pace)

    first, *others = await Pool(world, declare).add(5)
    monkeypatch.setattr(slices.Pace, "next_turn", counted)
    assert len(by_worker(await scrape(first), "gossip_worker_up")) == 5
    assert len(pauses) < len(others)


async def test_a_page_lets_the_loop_run_between_the_samples_of_one_metric(monkeypatch):
    pause_after_each_item(monkeypatch.setattr)
    family = GaugeMetricFamily("sizes", "", labels=["number"])
    for number in range(10 * STEP_SAMPLES):
        family.add_metric([str(number)], number)
    adding, turns = asyncio.create_task(MetricsPage(slices.Pace()).add([family])), 0
    while not adding.done():
        await asyncio.sleep(0)
        turns += 1
    assert turns >= 10


async def test_a_page_leaves_out_what_would_spoil_it():
    page = MetricsPage(slices.Pace())
    await page.add([GaugeMetricFamily("size", "", 1)], worker="a")
    await page.add([HistogramMetricFamily("size", "", [("+Inf", 1)], 1)], worker="b")
    with pytest.raises(ValueError, match="many"):
        await page.add([GaugeMetricFamily("size", "", it) for it in (1, "many")], worker="c")
    assert [each.labels for each in samples(page.text().decode())] == [{"worker": "a"}]


@pytest.mark.sockets(runs=1)
async def test_the_route_answers_while_all_threads_of_fastapi_are_taken():
    app = FastAPI(lifespan=lifespan(lambda: serf_node("a")))
    app.add_api_route("/metrics", metrics)
    threads, transport = anyio.to_thread.current_default_thread_limiter(), httpx.ASGITransport(app)
    async with app.router.lifespan_context(app), httpx.AsyncClient(transport=transport) as client:
        while threads.available_tokens:
            threads.acquire_on_behalf_of_nowait(object())
        done = await asyncio.wait_for(client.get("http://shop/metrics"), SECONDS_MAX)
    assert by_worker(done.text, "gossip_worker_up") == {"a": 1}


FIRST_USES = """
import asyncio, sys, threading
import gossip
from gossip.contrib.fastapi import metrics

class Finder:
    def find_spec(self, name, *_):
        if threading.current_thread() is threading.main_thread():
            print(name)

async def main():
    settings = {"bind": sys.argv[1], "key": gossip.generate_key(), "topics": True}
    async with gossip.Node("a", **settings) as a, gossip.Node("b", **settings) as b:
        sys.meta_path.insert(0, Finder())
        await b.join(str(a.address))
        async with a.topic("news") as news:
            arrival = asyncio.ensure_future(news.get())
            while not arrival.done():
                b.topic("news").publish(b"")
                await asyncio.wait([arrival], timeout=0.05)
        await metrics(a)

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
def test_the_first_peer_with_tls_and_the_first_scrape_import_their_libraries_in_a_thread():
    command = [sys.executable, "-P", "-c", FIRST_USES, f"{own_loopback()}:0"]
    on_the_loop = subprocess.check_output(command, text=True, timeout=120).split()
    heavy = "cryptography", "prometheus_client", "gossip._tls", "stringprep"
    assert [name for name in on_the_loop if name.startswith(heavy)] == []


@pytest.mark.sockets(runs=1)
async def test_fastapi_has_the_route_only_where_it_is_added_and_behind_its_dependency():
    def admin(authorization: str = Header("")):
        if authorization != "Bearer right":
            raise HTTPException(401)

    app = FastAPI(lifespan=lifespan(lambda: serf_node("a")))
    app.include_router(router)
    transport = httpx.ASGITransport(app)
    async with app.router.lifespan_context(app), httpx.AsyncClient(transport=transport) as client:
        assert (await client.get("http://shop/metrics")).status_code == 404
        app.add_api_route("/metrics", metrics, dependencies=[Depends(admin)])
        assert (await client.get("http://shop/metrics")).status_code == 401
        done = await client.get("http://shop/metrics", headers={"Authorization": "Bearer right"})
    assert done.headers["content-type"] == "text/plain; version=0.0.4; charset=utf-8"
    assert by_worker(done.text, "gossip_worker_up") == {"a": 1}


@pytest.mark.sockets(runs=1)
def test_a_blocking_node_gathers_with_the_key_and_label_of_its_pool(monkeypatch):
    monkeypatch.setattr(_worker_metrics, "TIMEOUT_SECONDS", 20)
    pool = {"key": gossip.generate_key(), "label": "shop"}
    with blocking_node("a", **pool) as a, blocking_node("b", a, **pool) as b:
        text = _worker_metrics.scrape_blocking(b).decode()
    assert by_worker(text, "gossip_worker_up") == {"a": 1, "b": 1}


DJANGO = """
import django, django.conf, django.test, django.urls
from gossip.contrib.django import metrics

django.conf.settings.configure(
    INSTALLED_APPS=["gossip.contrib.django"], ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"]
)
django.setup()
urlpatterns = [django.urls.path("metrics", metrics)]
client = django.test.Client()
"""
FLASK = """
import flask
from gossip.contrib.flask import init_app, metrics

init_app(app := flask.Flask(__name__))
app.add_url_rule("/metrics", view_func=metrics)
client = app.test_client()
"""
FASTAPI = """
import fastapi, fastapi.testclient, gossip
from gossip.contrib.fastapi import lifespan, metrics

app = fastapi.FastAPI(lifespan=lifespan(gossip.ProcessNode()))
app.add_api_route("/metrics", metrics)
client = fastapi.testclient.TestClient(app).__enter__()
"""
REQUEST = """
import os
response = client.get("/metrics")
print(response.headers["Content-Type"])
print((response.data if hasattr(response, "data") else response.content).decode(), flush=True)
os._exit(0)
"""


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
@pytest.mark.parametrize("program", [DJANGO, FLASK, FASTAPI], ids=["django", "flask", "fastapi"])
def test_the_view_uses_the_node_of_its_process(program):
    need("django", "flask")
    variables = {"GOSSIP_BIND": f"{own_loopback()}:0"}
    command = [sys.executable, "-P", "-c", program + REQUEST]
    output = subprocess.check_output(command, env=os.environ | variables, text=True, timeout=120)
    content_type, _, text = output.partition("\n")
    assert content_type == _worker_metrics.CONTENT_TYPE
    assert [*by_worker(text, "gossip_worker_up").values()] == [1]
