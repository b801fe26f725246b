"""The web page and `gossip doctor` at the same agent have the same level."""

import random
import time
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

import pytest

import gossip
from gossip._admin import commands
from gossip._admin.workers import runs_app
from gossip._runtime.remote import remote_probe
from gossip.catalog import TTL
from gossip.servers.http import ui_reports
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
