"""Through random faults, the web page and the commands say what has been done to the pool."""

import random
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest

import gossip
from gossip._admin import commands, limits
from gossip._admin.workers import runs_app
from gossip._runtime.remote import remote_probe
from gossip._serf import crash_log
from gossip.catalog import TTL
from gossip.servers.http import ui_reports
from tests.http.outages import site
from tests.support.catalog_nodes import services
from tests.support.http_client import server
from tests.support.page_data import Page
from tests.support.site_workers import workers
from tests.support.waiting import until


class Faults:
    """Each fault lasts for a block, and yields the level and the code that the doctor gives it."""

    def __init__(self, agent, other, workers, rng):
        self.agent, self.own, self.other = agent, agent.services.node, other
        self.workers, self.rng = workers, rng

    def all(self):
        return [
            partial(self.of_app, "function-error", "WARN"),
            partial(self.of_app, "overload", "FAIL"),
            partial(self.of_app, "field-dropped", "NOTE"),
            *(partial(self.of_path, it) for it in ("seeds", "ports", "tcp", "udp", "advertise")),
            partial(self.without_report, remote_probe.NoResponseError, "blocked"),
            partial(self.without_report, gossip.RequestError, "tcp-out"),
            *(partial(self.check, it, "critical", "FAIL") for it in ("service", "node")),
            *(partial(self.check, it, "warning", "WARN") for it in ("service", "node")),
            self.maintenance,
            self.accusation,
            self.kill,
        ]

    @asynccontextmanager
    async def of_app(self, code, level):
        context = self.rng.choice(self.workers).node._apps["site"].context
        context.note_problem(code, "count", "has a fault")
        yield {(level, code)}
        context.resolve_problem(code, "count")

    @asynccontextmanager
    async def of_agent(self):
        problems = self.own._require_open().problems
        problems.note("user", "nobody", "was refused")
        yield {("WARN", "user")}
        problems.resolve("user", "nobody")

    @asynccontextmanager
    async def of_path(self, code):
        node = self.rng.choice(self.workers).node
        where = node.name if code == "advertise" else "other"
        node._require_open().problems.note(code, where, "has a fault")
        yield {("FAIL", {"tcp": "tcp-out", "udp": "udp-out"}.get(code, code))}
        node._require_open().problems.resolve(code, where)

    @asynccontextmanager
    async def without_report(self, error, code):
        victim, report_at = self.rng.choice(self.workers).node.address, remote_probe.report_at

        async def unless_victim(address, *arguments):
            if address == victim:
                raise error("it does not answer")
            return await report_at(address, *arguments)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(remote_probe, "report_at", unless_victim)
            yield {("FAIL", code)}

    @asynccontextmanager
    async def check(self, id, status, level):
        """The agent has no service, whose level would hide that of its node."""
        owner = self.other if id == "service" else self.agent.services
        owner.report(id, status)
        yield {(level, "checks")}
        owner.report(id, "passing")

    @asynccontextmanager
    async def maintenance(self):
        await self.other.maintain(self.rng.choice(["", "web"]))
        await until(lambda: self.agent.services.look().find("web")[0].status == "critical")
        yield set()
        for id in "", "web":
            await self.other.maintain(id, enable=False)

    @asynccontextmanager
    async def accusation(self):
        """A real one is refuted before the doctor has looked."""
        members, feed = gossip.Node.members, self.agent.page.feed
        accused = replace(self.own.member("other"), status=gossip.Status.SUSPECT)

        def with_accused(node):
            return [accused if it.name == "other" else it for it in members(node)]

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(gossip.Node, "members", with_accused)
            feed.apply_event(gossip.MemberUpdated(accused), 0.0, 0.0)
            yield {("WARN", "suspect")}
        feed.apply_event(gossip.MemberUpdated(self.own.member("other")), 0.0, 0.0)

    @asynccontextmanager
    async def kill(self):
        victim = self.workers.pop(self.rng.randrange(len(self.workers))).node
        await victim.close()
        await until(lambda: self.own.member(victim.name).status == "failed")
        yield {("FAIL", "members")}
        await self.own.force_leave(victim.name)


def worst(levels):
    return next((each for each in ("FAIL", "WARN") if each in levels), None)


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
async def test_through_random_faults_the_page_has_the_level_of_the_doctor(seed, monkeypatch):
    monkeypatch.setattr(ui_reports, "DOCTOR_SECONDS", 0.0)
    async with (
        server("a") as a,
        services("other", own := a.services.node) as other,
        workers(own, "w1", "w2", "w3") as started,
    ):
        await other.register("web", check=TTL(3600, id="service", status="passing"))
        await a.services.add_check(TTL(3600, id="node", name="disk", status="passing"))
        await until(lambda: sum(map(runs_app, own.alive())) == 3 and a.services.look().find("web"))

        async def agree_on(expected):
            findings = (await commands.doctor(a.page._admin))["findings"]
            found = {(each["level"], each["code"]) for each in findings}
            level = worst({level for level, _ in found})
            if not expected <= found or level != worst({level for level, _ in expected}):
                return False  # the fault has not shown yet, or the machine is busy
            began = time.time()
            page = await Page(a).value("verdict", such=lambda it: (it["checked_at"] or 0) > began)
            return page["level"] == level

        rng = random.Random(seed)
        faults = Faults(a, other, [*started], rng)
        for fault in rng.sample(faults.all(), len(faults.all())):
            async with fault() as expected:
                await until(partial(agree_on, expected), 60)
                async with faults.of_agent() as more:
                    await until(partial(agree_on, expected | more), 60)
            await until(partial(agree_on, set()), 60)


class Outages:
    """Does things to the workers of two apps that share a range of ports, and keeps the truth."""

    def __init__(self, site, rng):
        self.site, self.rng = site, rng
        self.lost = {"shop": set(), "blog": set()}  # the names of killed workers, until replaced
        self.frozen = None

    def all(self):
        return [
            *(self.kill_one, self.kill_all, self.replace, self.reload, self.freeze, self.dismiss),
            *(self.site.start_agent, self.site.start_agent),
        ]

    def _of(self, app):
        return [it for it in self.site.workers if it.app == app and it is not self.frozen]

    async def _running_app(self):
        app = self.rng.choice([*self.lost])
        while len(self._of(app)) < 2:
            await self.start(app)
        return app

    async def start(self, app, ports="7946-7977"):
        await self.site.start(app, ports)
        self.lost[app].clear()

    async def _kill(self, app, victims):
        await self.site.kill(*victims)
        self.lost[app] |= {each.name for each in victims}

    async def kill_one(self):
        app = await self._running_app()
        await self._kill(app, [self.rng.choice(self._of(app))])

    async def kill_all(self):
        app = await self._running_app()
        await self._kill(app, self._of(app))

    async def replace(self):
        await self.kill_one()
        for app in [it for it, names in self.lost.items() if names]:
            await self.start(app, self.rng.choice(["7946-7977", "7946 or free"]))

    async def reload(self):
        """The new workers take the free ports, and so the names of killed workers of either app."""
        app = max(self.lost, key=lambda it: (not self.lost[it], len(self._of(it))))
        old = self._of(app)
        for _ in range(2):
            await self.start(app)
        for each in old:
            await self.site.stop(each)

    async def freeze(self):
        if self.frozen is None:
            self.frozen = self.rng.choice(self._of(await self._running_app()))
            await self.site.freeze(self.frozen)

    async def thaw(self):
        frozen, self.frozen = self.frozen, None
        await self.site.thaw(frozen)

    async def dismiss(self):
        await self.kill_all()
        for app in [it for it, names in self.lost.items() if names]:
            assert (await self.site.run("app", app, "--dismiss"))[0] == 0
            self.lost[app].clear()

    def truth(self):
        rows = {app: [("failed", name) for name in names] for app, names in self.lost.items()}
        for each in self.site.workers:
            rows[each.app].append(("blocked" if each is self.frozen else "serving", each.name))
        rows = {app: sorted(some) for app, some in rows.items() if some}
        down = {app for app in rows if not self._of(app)}
        is_ill = bool(self.frozen or any(self.lost.values()))
        return {
            "rows on the page": rows,
            "rows of gossip app": rows,
            "down on the page": down,
            "the page fails": is_ill,
            "doctor fails": is_ill,
            "gossip app fails": bool(down or self.frozen or not rows),
        }

    async def views(self):
        verdict, (doctor, _) = await self.site.verdict(), await self.site.doctor()
        on_page, of_command = (
            {app: [row[:2] for row in some] for app, some in each.items()}
            for each in await self.site.rows()
        )
        return {
            "rows on the page": on_page,
            "rows of gossip app": of_command,
            "down on the page": {each["name"] for each in verdict["apps"] if each["is_down"]},
            "the page fails": verdict["level"] == "FAIL",
            "doctor fails": doctor == 1,
            "gossip app fails": (await self.site.run("app", "--timeout=2"))[0] == 1,
        }

    async def check(self, steps):
        """A busy machine may add a fault for a moment, but none that was caused may be missed."""
        for _ in range(3):
            views, truth = await self.views(), self.truth()
            assert all(views[it] for it in truth if truth[it] is True), (steps, views)
            if views == truth:
                return
        assert views == truth, steps


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2])
async def test_through_random_outages_each_view_says_what_was_done(seed, monkeypatch):
    monkeypatch.setattr(crash_log, "NOTICE_SECONDS", 0.0)  # here, a replacement always comes later
    monkeypatch.setattr(limits, "CRASH_LOOP_TIMES", 100)
    rng, steps = random.Random(seed), []
    async with site(monkeypatch) as running:
        outages = Outages(running, rng)
        for app in "shop", "blog", "shop", "blog":
            await outages.start(app)
        for step in rng.sample(outages.all(), len(outages.all())):
            steps.append(step.__name__)
            await step()
            await outages.check(steps)
            if outages.frozen:
                await running.start_agent()
                await outages.check(steps)
                await outages.thaw()
