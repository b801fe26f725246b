"""What the web page, `gossip doctor` and `gossip app` say when real workers crash or hang."""

import logging
import signal
import time

import pytest

from gossip import Address
from gossip._serf.crash_log import Crash, Outcome, app_digest
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build
from gossip.agent.components import replacements
from gossip.agent.settings import AgentConfig
from gossip.catalog import TTL, Services
from tests.http.outages import SETTINGS, site
from tests.support.agent_process import agent
from tests.support.catalog_nodes import node, services
from tests.support.nodes import own_loopback
from tests.support.page_data import Page
from tests.support.waiting import until

pytestmark = pytest.mark.slow


def codes(doctor):
    return {each["code"] for each in doctor["findings"] if each["level"] in ("FAIL", "WARN")}


async def tables(running):
    return (await Page(running.agent).ask())["tables"]


def news(running):
    items = running.agent.page._state.rows("news").values()
    return [(each["kind"], *each["nodes"]) for each in items]


async def test_a_frozen_worker_is_a_problem_also_after_the_agents_restart(monkeypatch):
    async with site(monkeypatch) as running:
        frozen, other = [await running.start("shop") for _ in range(2)]
        await running.freeze(frozen)
        await running.start_agent()
        found = (await running.verdict())["headline"]
        assert [*map(found.get, ("kind", "name", "well", "all"))] == ["app", "shop", 1, 2], found
        rows = [
            ("blocked", frozen.name, frozen.child.pid),
            ("serving", other.name, other.child.pid),
        ]
        assert await running.rows() == [{"shop": rows}] * 2
        code, doctor = await running.doctor()
        assert (code, "blocked" in codes(doctor)) == (1, True)
        await running.thaw(frozen)
        assert (await running.verdict())["failed"] == []


async def test_an_app_stays_down_through_the_agents_restart_until_it_is_dismissed(monkeypatch):
    async with site(monkeypatch) as running:
        await running.kill(*[await running.start("shop") for _ in range(2)])
        await running.start_agent()
        found = (await running.verdict())["headline"]
        assert (found["kind"], found["names"]) == ("apps-down", ["shop"])
        for code, said in await running.doctor(), await running.run("doctor"):
            assert (code, any("is down" in it["text"] for it in said["findings"])) == (1, True)
        assert (await running.run("app", "shop"))[0] == 1
        started, *earlier = running.agent.page._state.rows("news").values()
        assert {(it["kind"], it["at"] < started["at"]) for it in earlier} == {
            ("failed-earlier", True)
        }
        code, said = await running.run("app", "shop", "--dismiss")
        assert (code, len(said["dismissed"])) == (0, 2)
        for _ in range(2):  # only the first has anything to dismiss
            await running.verdict()
            items = running.agent.page._state.rows("news").values()
            assert [it["names"] for it in items if it["kind"] == "dismissed"] == [["shop"]]
            await running.run("app", "shop", "--dismiss")
        await running.start_agent()
        assert ((await running.verdict())["level"], (await running.doctor())[0]) == (None, 0)


async def test_an_agent_whose_only_members_were_dismissed_is_not_cut_off(monkeypatch):
    async with site(monkeypatch, has_witness=False) as running:
        await running.kill(*[await running.start("shop") for _ in range(3)])
        await until(lambda: running.node.isolated, 30)
        assert ((await running.verdict())["level"], (await running.doctor())[0]) == ("FAIL", 1)
        await running.run("app", "shop", "--dismiss")
        assert ((await running.verdict())["level"], (await running.doctor())[0]) == (None, 0)


@pytest.mark.parametrize(("other", "found"), [("worker", (None, 0)), ("agent", ("FAIL", 1))])
async def test_reaping_does_not_change_whether_an_agent_is_cut_off(monkeypatch, other, found):
    monkeypatch.setitem(SETTINGS, "reconnect_timeout", 8)
    monkeypatch.setitem(SETTINGS, "reap_interval", 0.5)
    async with site(monkeypatch, has_witness=other == "agent") as running:
        workers = [await running.start("shop") for _ in range(3)]
        if running.witness:
            await running.witness.node.close()
            running.witness = None
        await running.kill(*workers)
        await until(lambda: running.node.isolated and len(running.node.members()) == 1, 30)
        await running.run("app", "shop", "--dismiss")
        assert ((await running.verdict())["level"], (await running.doctor())[0]) == found


async def test_a_witness_that_handles_no_events_reports_a_second_crash_of_a_name(monkeypatch):
    monkeypatch.setattr(logging.getLogger("gossip"), "disabled", True)
    bind, settings = f"{own_loopback()}:7900", {"topics": False, **SETTINGS}
    async with site(monkeypatch, has_witness=False) as running:
        await running.stop_agent()
        async with node("plain", bind=bind, **settings) as plain:
            monkeypatch.setattr(type(running), "node", plain)
            for _ in range(2):
                await running.kill(await running.start("shop"))
                assert (await running.run("app", "shop"))[1]["apps"][0]["findings"]
                assert len((await running.run("app", "shop", "--dismiss"))[1]["dismissed"]) == 1


@pytest.mark.parametrize("outcome", [Outcome.OPEN, Outcome.OUTLIVED])
async def test_one_dismissal_covers_more_crashes_than_a_report_has(monkeypatch, outcome):
    async with site(monkeypatch, has_witness=False) as running:
        log, app = running.agent.page._admin.crashes, app_digest("shop")
        for number in range(1, 101):
            address, at = Address(own_loopback(), number), time.monotonic() - 200 + number
            log.add(Crash(app, f"w{number}", address, 1, at, has_ended=True, outcome=outcome))
        code, said = await running.run("app", "shop", "--dismiss")
        assert (code, len(said["dismissed"])) == (0, 100)
        assert {each.outcome for each in log.of_app(app)} == {Outcome.SETTLED}


async def test_a_worker_that_moved_away_fails_doctor_only_until_reconnect_timeout(monkeypatch):
    monkeypatch.setitem(SETTINGS, "reconnect_timeout", 60)
    async with site(monkeypatch, has_witness=False) as running:
        await running.start("shop")
        for name, age, code in ("w1", 100, 0), ("w2", 10, 1):
            address, at = Address(own_loopback(1), 1), time.monotonic() - age
            crash = Crash(app_digest("shop"), name, address, 1, at, has_ended=True)
            running.agent.page._admin.crashes.add(crash)
            assert (await running.doctor())[0] == code


async def test_an_agent_notes_a_replacement_although_nobody_asks_it(monkeypatch):
    """It may be stopped before the app is, and would then call that app down."""
    monkeypatch.setattr(replacements, "PAUSE_SECONDS", 0.1)
    async with site(monkeypatch, has_witness=False) as running:
        context = Context(running.node, AgentConfig())
        kinds = [it for it in INNER_COMPONENTS if it is replacements.ReplacementsComponent]
        [component] = build(kinds, context)
        async with component.running():
            await running.kill(await running.start("shop"))
            await until(lambda: context.crashes.has_open(app_digest("shop")))
            await running.start("shop", ports="7990-7991")
            await until(lambda: not context.crashes.has_open(app_digest("shop")), 30)


async def test_an_app_stays_down_when_another_takes_the_names_of_its_workers(monkeypatch):
    async with site(monkeypatch, has_witness=False) as running:
        old, killed = await running.start("blog"), await running.start("shop")
        await running.verdict()
        await running.kill(killed)
        assert (await running.start("blog")).name == killed.name
        await running.stop(old)
        found = (await running.verdict())["headline"]
        assert (found["kind"], found["names"]) == ("apps-down", ["shop"])
        [lost] = (await running.verdict())["failed"]
        assert (lost["app"], lost["why"]) == ("shop", {"cause": "crashed"})
        for each in await running.rows():
            assert each["shop"] == [("failed", killed.name, killed.child.pid)]
        await running.start("shop")
        assert (await running.verdict())["level"] is None


async def test_a_worker_that_is_replaced_on_another_port_is_only_in_the_feed(monkeypatch):
    async with site(monkeypatch) as running:
        _, killed = [await running.start("shop") for _ in range(2)]
        await running.kill(killed)
        assert (await running.verdict())["headline"]["kind"] == "failed"
        await running.start("shop", "7946 or free")
        found = await running.verdict()
        assert (found["headline"]["kind"], found["apps"][0]["well"]) == ("well", 2)
        assert ("failed", killed.name) in news(running)
        assert (await tables(running))["members"][killed.name]["status"] == "replaced"
        for code, said in await running.doctor(), await running.run("doctor"):
            assert (code, codes(said)) == (0, set())
        for each in await running.rows():
            assert [status for status, *_ in each["shop"]] == ["serving"] * 2


async def test_a_worker_that_crashes_again_and_again_is_a_warning_in_each_view(monkeypatch):
    async with site(monkeypatch) as running:
        for _ in range(3):
            await running.kill(await running.start("shop"))
        await running.start("shop")
        found = await running.verdict()
        assert (found["level"], "have crashed 3 times" in found["headline"]["text"]) == (
            "WARN",
            True,
        )
        (_, doctor), (_, apps) = await running.doctor(), await running.run("app")
        assert codes(doctor) == codes(apps["apps"][0]) == {"crashes"}


async def test_workers_that_are_all_frozen_are_blocked_and_have_their_pids(monkeypatch):
    async with site(monkeypatch, has_witness=False) as running:
        workers = [await running.start("shop") for _ in range(3)]
        await running.freeze(*workers)
        await until(lambda: running.node.isolated, 60)
        await running.verdict()
        found = (await running.verdict())["headline"]
        assert (found["kind"], "PID" in found["text"]) == ("apps-down", True)
        rows = sorted(("blocked", each.name, each.child.pid) for each in workers)
        assert await running.rows() == [{"shop": rows}] * 2
        _, doctor = await running.doctor()
        assert not any("cut off" in each["text"] for each in doctor["findings"])


async def test_a_member_that_returns_without_its_service_has_only_joined(monkeypatch):
    bind = f"{own_loopback(2)}:7946"
    async with site(monkeypatch) as running:
        async with services("b", running.node, bind=bind, **SETTINGS) as b:
            await b.register("web")
            await until(lambda: running.witness.look().find("web"))
            await b.node.close()
        await until(lambda: running.witness.node.member("b").status == "failed")
        await running.start_agent()
        page = running.agent.page
        await until(lambda: page._has_synced and "witness" in page._state.rows("members"))
        # The old record reaches the agent by anti-entropy, which takes some seconds.
        restarted = node("b", running.witness.node, bind=bind, state_restart_grace=12, **SETTINGS)
        async with restarted, Services(restarted) as b:
            rows = page._state.rows("services")
            await until(lambda: "web" in rows)
            assert [each["since"] for each in rows["web"]["instances"].values()] == [None]
            await until(lambda: "web" not in rows)
            assert news(running) == [("started",), ("joined", "b")]
            await b.register("new")
            await until(lambda: ("registered", "b") in news(running))


async def test_what_a_restarted_agent_learns_has_no_age(monkeypatch):
    async with site(monkeypatch) as running:
        await running.witness.register("web", check=TTL(3600))
        await running.witness.add_check(TTL(3600, id="disk", name="disk"))
        for id in "web", "disk":
            running.witness.report(id, "critical", "is full")
        await running.start_agent()
        await until(lambda: running.agent.page._has_synced)
        found = await tables(running)
        [web] = found["services"]["web"]["instances"].values()
        checks = [*web["problems"], *found["nodes"]["witness"]["problems"]]
        assert {(each["output"], each["at"]) for each in checks} == {("is full", None)}
        assert (web["since"], found["members"]["witness"]["since"]) == (None, None)
        assert news(running) == [("started",)]
        running.witness.report("disk", "critical", "is on fire")
        rows = running.agent.page._state.rows("nodes")
        await until(lambda: rows["witness"]["problems"][0]["at"])


async def test_doctor_says_of_a_frozen_member_that_it_hangs_and_suggests_no_rule(monkeypatch):
    async with site(monkeypatch, has_witness=False) as running:
        join = "--serf", "true", "--name", "b", "--join", str(running.node.address)
        async with agent(*join) as b:
            await running.node.wait_for(2)
            b.signal(signal.SIGSTOP)
            code, doctor = await running.doctor()
    assert (code, "blocked" in codes(doctor)) == (1, True)
    assert [each["line"] for each in doctor["findings"] if each["line"]] == []
