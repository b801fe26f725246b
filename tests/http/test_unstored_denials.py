"""What an agent does if the intentions of its files do not fit into the pool."""

from __future__ import annotations

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from unittest import mock

import pytest

import gossip
from gossip._admin.connect.security_warnings import intention_warnings
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, apply, build, running
from gossip.agent.config.service_definitions import NO_DEFINITIONS
from gossip.agent.settings import AgentConfig
from gossip.catalog import Intention, Services
from gossip.catalog.intention_store import SIGNED
from tests.support import signing_agents
from tests.support.catalog_nodes import node
from tests.support.signing_agents import MATCH, NEXT, POOL, SERVICE, authorized, listed, secret
from tests.support.waiting import until
from tests.support.wan_agents import LOOPBACK, Agent

ALLOW_ALL = Intention("*", "*", True)
DENIAL = Intention("web", "db", False, "it must go through the API")
PERMISSION = Intention("job", "db", True, "for the reports of each night")


class AgentWithFiles(Agent):
    async def reload(self, *rules):
        """Returns whether the reload has succeeded."""
        self.context.definitions = replace(NO_DEFINITIONS, intentions=rules)
        self.context.reloaded = True
        await apply(self.components, self.context)
        return self.context.reloaded

    async def allows(self, source):
        checked = await self.ask(f"connect/intentions/check?source={source}&destination=db")
        # A certificate of another authority is matched by its name alone.
        answers = {await authorized(self, source, domain=each) for each in ("", "example.com")}
        assert answers == {checked.json["Allowed"]}
        return checked.json["Allowed"]


@pytest.fixture
def agent(tmp_path):
    @asynccontextmanager
    async def start(name, *seeds, files=(), key=SERVICE):
        settings = AgentConfig(http=LOOPBACK, service_key_file=secret(tmp_path, name, key))
        async with node(name, *(each.node for each in seeds), key=POOL) as member:
            context = Context(member, settings, replace(NO_DEFINITIONS, intentions=files))
            components = build(INNER_COMPONENTS, context)
            async with running(components):
                started = AgentWithFiles(context)
                started.components = components
                yield started

    return start


def fill_list(agent, *rules):
    """Stores the rules, and fills the rest of the signed list with a rule for other services."""
    intentions = agent.context.calls.intentions
    for each in rules:
        intentions.set(each.source, each.destination, allowed=each.allowed)
    intentions.set("old", "archive", allowed=False)
    room = 524_296 - len(agent.node.state.shared[SIGNED])
    intentions.set("old", "archive", allowed=False, description="x" * room)


@pytest.mark.parametrize("stored", [ALLOW_ALL, Intention("Web", "db", True)])
async def test_a_start_fails_if_a_call_stays_allowed(agent, stored):
    async with agent("a") as a:
        fill_list(a, stored)
        with pytest.raises(gossip.StateError, match=r"denial of web to db.*new service key"):
            async with agent("b", a, files=(DENIAL,)):
                pass


@pytest.mark.parametrize(
    ("stored", "rule"), [(PERMISSION, DENIAL), (DENIAL, PERMISSION), (ALLOW_ALL, PERMISSION)]
)
async def test_only_a_reload_fails_for_a_rule_that_would_stop_no_call(agent, stored, rule, caplog):
    async with agent("a") as a:
        fill_list(a, stored)
        async with agent("b", a, files=(rule,)) as b:
            assert not await b.reload(rule)
            assert "the files' intentions cannot be stored" in caplog.text
            assert await b.reload()


@pytest.mark.parametrize("command", ["allow", "delete"])
async def test_a_denial_that_a_later_command_has_undone_is_not_missed(agent, command):
    async with agent("a", files=(ALLOW_ALL, DENIAL)) as a:
        if command == "allow":
            a.context.calls.intentions.set("web", "db", allowed=True)
        else:
            a.context.calls.intentions.remove("web", "db")
        fill_list(a)
        async with agent("b", a, files=(DENIAL, PERMISSION)) as b:
            assert await b.allows("web")


async def test_a_denial_that_only_a_former_list_had_is_missed(agent):
    async with agent("a", files=(DENIAL,)) as a, agent("b", a, key=NEXT) as b:
        assert not await b.reload(DENIAL)  # it cannot read the list
        a.context.calls.store.repair = lambda: None
        fill_list(b, ALLOW_ALL)
        assert not await b.reload(DENIAL)
        assert not await b.allows("web")


async def test_after_a_failed_reload_the_agent_enforces_the_denial_until_it_fits(agent, caplog):
    async with agent("a") as a:
        fill_list(a, ALLOW_ALL, Intention("web", "db", True))
        before = await a.ask(MATCH)
        proxy = asyncio.create_task(
            signing_agents.until(a, MATCH, lambda reply: listed(reply) != listed(before))
        )
        await until(lambda: a.context.servers["http"].api._waits)
        assert not await a.reload(DENIAL)
        assert "the files' denial of web to db cannot be stored" in caplog.text
        assert listed(await proxy) == [("deny", "web"), ("allow", "*")]
        assert (await proxy).index > before.index
        assert (await a.allows("web"), await a.allows("job")) == (False, True)
        [warning] = intention_warnings(a.context.calls)
        assert warning.startswith("only this agent enforces")

        a.context.calls.intentions.remove("old", "archive")
        assert not await a.allows("web")
        assert a.context.calls.intentions.get("web", "db") == DENIAL
        assert [*intention_warnings(a.context.calls)] == []


async def test_a_denial_that_leaves_the_files_is_no_longer_enforced(agent):
    async with agent("a") as a:
        fill_list(a, ALLOW_ALL)
        assert not await a.reload(DENIAL)
        assert await a.reload()
        assert await a.allows("web")


async def test_an_unstored_denial_yields_to_a_more_specific_rule(agent):
    async with agent("a") as a:
        fill_list(a, ALLOW_ALL, PERMISSION)
        assert not await a.reload(Intention("*", "db", False))
        assert (await a.allows("web"), await a.allows("job")) == (False, True)


async def test_an_agent_that_syncs_after_its_start_enforces_the_denial(agent):
    async with agent("a") as a, AsyncExitStack() as stack:
        fill_list(a, ALLOW_ALL)
        with mock.patch.object(Services, "ready", False):
            b = await stack.enter_async_context(agent("b", a, files=(DENIAL,)))
        assert (await b.allows("web"), await b.allows("job")) == (False, True)


async def test_a_new_service_key_and_a_restore_free_the_room_of_deleted_rules(agent):
    async with agent("a") as a:
        calls = a.context.calls
        calls.store.write({f"intention/{'x' * 100}{n}/db": None for n in range(3500)})
        fill_list(a, ALLOW_ALL)
        assert not await a.reload(DENIAL)
        saved, record = (await a.ask("snapshot")).body, a.node.state.shared[SIGNED]
    async with agent("a", key=NEXT) as a:
        a.node.state.shared[SIGNED] = record
        assert not await a.reload(DENIAL)
        assert not await a.allows("job")
        assert (await a.ask("snapshot", saved)).status == 200
        assert (await a.allows("web"), await a.allows("job")) == (False, True)
        assert a.context.calls.intentions.get("web", "db") == DENIAL


async def test_requests_do_not_repeat_an_attempt_that_has_failed(agent):
    async with agent("a") as a:
        fill_list(a, ALLOW_ALL)
        await a.reload(DENIAL)
        with mock.patch.object(a.context.calls.store, "bootstrap") as attempt:
            assert a.context.ready()
        attempt.assert_not_called()


async def test_without_a_service_key_a_denial_is_enforced_and_stored_when_writes_work_again():
    undone = Intention("job", "db", False)
    async with signing_agents.agent("a") as a:
        calls = a.context.calls
        calls.bootstrap = [ALLOW_ALL, undone]
        calls.require_bootstrap(every_rule=True)
        calls.intentions.remove("job", "db")
        with mock.patch.object(calls.store, "bootstrap", side_effect=gossip.NoRoomError("full")):
            calls.bootstrap = [DENIAL, undone]
            with pytest.raises(gossip.StateError, match=r"web to db cannot be stored: full$"):
                calls.require_bootstrap(every_rule=False)
            assert (await authorized(a, "web"), await authorized(a, "job")) == (False, True)
        await until(lambda: calls.intentions.get("web", "db") == DENIAL)
