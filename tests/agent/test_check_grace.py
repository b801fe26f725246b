"""A failed check counts only while the agent serves, because a health page may ask the agent."""

import asyncio
import signal
from contextlib import asynccontextmanager

import pytest

from gossip.agent import lifecycle
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.components.catalog import CatalogComponent
from gossip.agent.config.merge_sources import load_settings
from gossip.agent.settings import AgentConfig
from gossip.catalog import TCP, Health, check_runner
from tests.support.catalog_nodes import node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)

LOOPBACK = "127.0.0.1:0"


@pytest.fixture(autouse=True)
def times(monkeypatch):
    monkeypatch.setattr(check_runner, "FIRST_RUN_SECONDS", 0)
    monkeypatch.setattr(check_runner, "GRACE_SECONDS", 3600)


async def running_check(context, status=Health.PASSING, interval=3600):
    """Begins a check. Returns a function that ends a run, and returns the status."""
    began = asyncio.Event()
    results = asyncio.Queue()

    class Controlled(TCP):
        async def look(self):
            began.set()
            result = await results.get()
            results.task_done()
            return result, "output"

    async def status_after(result):
        results.put_nowait(result)
        await results.join()
        return context.catalog.own_checks["service:shop"].status

    check = Controlled("127.0.0.1:1", interval=interval, timeout=60, status=status)
    await context.catalog.register("shop", check=check, saved=False)
    await began.wait()
    return status_after


@asynccontextmanager
async def starting_agent(**settings):
    """Starts the components up to the catalog. Yields the context, and the other components."""
    async with node("a") as own:
        context = Context(own, AgentConfig(**settings))
        components = build(INNER_COMPONENTS, context)
        started = [*map(type, components)].index(CatalogComponent) + 1
        async with running(components[:started]):
            yield context, components[started:]


@pytest.mark.parametrize("server", ["http", "dns"])
@pytest.mark.parametrize("later", [Health.PASSING, Health.CRITICAL])
async def test_a_check_that_fails_before_the_agent_serves_is_repeated(server, later):
    async with starting_agent(**{server: LOOPBACK}) as (context, servers):
        status_after = await running_check(context)
        assert await status_after(Health.CRITICAL) is Health.PASSING
        async with running(servers):
            assert await status_after(later) is later


async def test_a_run_that_began_before_the_agent_had_joined_does_not_count():
    async with starting_agent(http=LOOPBACK) as (context, servers):
        context.ready = lambda: False
        async with running(servers):
            status_after = await running_check(context)
            context.ready = lambda: True
            await context.catalog._parts.checks.grace.wait_for_end()
            assert await status_after(Health.CRITICAL) is Health.PASSING


async def test_a_success_counts_at_once():
    async with starting_agent(http=LOOPBACK) as (context, _):
        status_after = await running_check(context, Health.CRITICAL)
        assert await status_after(Health.PASSING) is Health.PASSING


async def test_an_agent_that_hangs_while_it_starts_does_not_hide_a_dead_service(monkeypatch):
    monkeypatch.setattr(check_runner, "GRACE_SECONDS", 0.05)
    async with starting_agent(http=LOOPBACK) as (context, _):
        status_after = await running_check(context)
        if await status_after(Health.CRITICAL) is Health.PASSING:
            assert await status_after(Health.CRITICAL) is Health.CRITICAL


async def test_an_agent_without_servers_has_no_grace_period(tmp_path):
    async with starting_agent(data_dir=str(tmp_path)) as (context, _):
        status_after = await running_check(context)
        assert await status_after(Health.CRITICAL) is Health.CRITICAL


async def test_a_failure_after_the_servers_have_closed_does_not_count():
    async with starting_agent(http=LOOPBACK) as (context, servers):
        async with running(servers):
            await context.catalog._parts.checks.grace.wait_for_end()
            status_after = await running_check(context)
        assert await status_after(Health.CRITICAL) is Health.PASSING


async def test_a_failure_while_a_restart_closes_the_node_does_not_count(monkeypatch):
    monkeypatch.setattr(lifecycle, "log_to_stderr", lambda *_: None)
    given = {"bind": LOOPBACK, "http": LOOPBACK, "serve": "off"}
    agent = lifecycle.Agent(lambda: load_settings(given, [], environment={}), reloads=False)
    run = asyncio.create_task(agent.run(print))
    await until(agent._started.is_set)
    await agent.context.catalog._parts.checks.grace.wait_for_end()
    status_after = await running_check(agent.context)
    statuses = []

    async def close():
        del agent.node.close
        statuses.append(await status_after(Health.CRITICAL))
        await agent.node.close()

    agent.node.close = close
    agent.stop(signal.SIGQUIT)
    await run
    assert statuses == [Health.PASSING]


async def test_a_warning_that_improves_the_status_counts_at_once():
    async with starting_agent(http=LOOPBACK) as (context, _):
        status_after = await running_check(context, Health.CRITICAL)
        assert await status_after(Health.WARNING) is Health.WARNING


async def test_a_service_that_starts_beside_its_agent_passes_at_its_next_interval():
    async with starting_agent(http=LOOPBACK) as (context, _):
        status_after = await running_check(context, Health.CRITICAL, interval=1)
        await status_after(Health.CRITICAL)
        assert context.catalog.own_checks["service:shop"].output == "output"
        assert await status_after(Health.PASSING) is Health.PASSING
