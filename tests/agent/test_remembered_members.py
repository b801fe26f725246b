"""What an agent with a data folder dials after a stop. Each loopback address is a machine."""

import signal
from contextlib import asynccontextmanager

import pytest

from gossip.agent import remembered_members
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.settings import AgentConfig
from gossip.catalog.readiness import PoolData
from tests.support import agent_process, wan_agents
from tests.support.agent_http import HTTP, QUICK, http_of
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.http_client import ask
from tests.support.nodes import own_loopback
from tests.support.waiting import until
from tests.support.wan_agents import LOOPBACK, patience  # noqa: F401

pytestmark = pytest.mark.sockets

SEED, OTHER = f"{own_loopback(1)}:7946", f"{own_loopback(2)}:7946"
THIRD = f"{own_loopback(2)}:7947"


@pytest.fixture(autouse=True)
def times(monkeypatch):
    monkeypatch.setattr(remembered_members, "PING_SECONDS", SECONDS_MAX)
    monkeypatch.setattr(remembered_members, "FIRST_PAUSE_SECONDS", 0.01)


@asynccontextmanager
async def agent_context(folder, seeds, **given):
    async with node("a", seeds=seeds, bind=f"{own_loopback()}:0") as member:
        context = Context(member, AgentConfig(data_dir=folder), given=given)
        async with running(build(INNER_COMPONENTS, context)):
            yield context


@asynccontextmanager
async def agent(folder, seeds=(SEED,), **given):
    async with agent_context(folder, seeds, **given) as context:
        yield context.node


async def remember_other(folder, seeds=(SEED,)):
    async with node("other", bind=OTHER), agent(folder, seeds) as member:
        await member.join(OTHER)


@pytest.mark.parametrize(
    ("name", "changes", "joins"),
    [
        ("other", {}, True),
        ("stranger", {}, False),
        ("other", {"seeds": ()}, False),
        ("other", {"rejoin_after_leave": False}, False),
    ],
)
async def test_it_joins_only_the_same_member_with_the_same_seeds(tmp_path, name, changes, joins):
    await remember_other(tmp_path)
    async with node(name, bind=OTHER), agent(tmp_path, **changes) as member:
        assert member.joined is joins


async def test_a_seed_that_answers_decides_the_pool(tmp_path):
    await remember_other(tmp_path)
    async with node("other", bind=OTHER), node("seed", bind=SEED), agent(tmp_path) as member:
        assert [each.name for each in member.alive()] == ["a", "seed"]


async def test_a_member_that_boots_later_is_found_even_after_a_second_stop(tmp_path):
    await remember_other(tmp_path)
    async with agent(tmp_path):
        pass
    async with agent(tmp_path) as member, node("other", bind=OTHER):
        await until(lambda: member.joined)


@pytest.mark.parametrize("content", [b"", b"\0\xff", b"[]", b"{}"])
async def test_a_damaged_file_is_logged(tmp_path, caplog, content):
    (tmp_path / "members.json").write_bytes(content)
    async with agent(tmp_path):
        assert "members.json cannot be read" in caplog.text


async def test_a_gateway_remembers_the_other_gateways(tmp_path):
    settings = {"key": None, "wan": LOOPBACK, "data_dir": tmp_path}
    async with wan_agents.agent("far", key=None, wan=OTHER, datacenter="dc2"):
        async with wan_agents.agent("a", **settings) as gateway:
            await gateway.context.forwarder.node.join(OTHER)
        async with wan_agents.agent("a", **settings) as gateway:
            await gateway.until("catalog/datacenters", b'["dc1","dc2"]')


@pytest.mark.slow
async def test_a_signal_keeps_the_members_and_a_request_to_leave_forgets_them(tmp_path):
    options = "--name", "a", "--data-dir", str(tmp_path), *HTTP, *QUICK
    async with node("other", heal_interval=0) as other:
        async with agent_process.agent(*options) as first:
            await other.join(first.address)
            await ask(await http_of(first), "agent/self")
            first.signal(signal.SIGTERM)
            await first.end()
        for members in 2, 1:
            async with agent_process.agent(*options) as again:
                http = await http_of(again)
                assert len((await ask(http, "agent/members")).json) == members
                await ask(http, "agent/leave", b"", method="PUT")
                await again.end()


async def test_it_joins_each_part_of_a_pool_that_was_switched_off(tmp_path):
    async with node("b", bind=OTHER), node("c", bind=THIRD), agent(tmp_path) as member:
        await member.join(OTHER, THIRD)
    async with node("b", bind=OTHER), node("c", bind=THIRD), agent(tmp_path) as member:
        await until(lambda: len(member.alive()) == 3)


async def test_an_agent_whose_members_were_replaced_is_in_its_pool(tmp_path):
    await remember_other(tmp_path, seeds=())
    async with node("new", bind=THIRD) as new, agent_context(tmp_path, ()) as context:
        assert context.catalog._parts.readiness.state() is PoolData.CUT_OFF
        await new.join(str(context.node.address))
        await until(lambda: context.catalog._parts.readiness.state() is PoolData.CURRENT)


async def test_live_members_are_remembered_before_missing_ones(tmp_path, monkeypatch):
    monkeypatch.setattr(remembered_members, "MEMBERS_MAX", 1)
    await remember_other(tmp_path)
    async with node("new", bind=THIRD), agent(tmp_path) as member:
        await member.join(THIRD)
    async with node("new", bind=THIRD), agent(tmp_path) as member:
        assert member.joined


async def test_the_only_machine_is_not_cut_off_without_its_former_workers(tmp_path):
    async with node("worker", bind=f"{own_loopback()}:0") as worker, agent(tmp_path, ()) as member:
        await member.join(str(worker.address))
    async with agent_context(tmp_path, ()) as context:
        assert context.catalog._parts.readiness.state() is PoolData.CURRENT


async def test_a_member_is_forgotten_once_another_member_has_its_address(tmp_path):
    await remember_other(tmp_path)
    async with agent(tmp_path) as member, node("successor", bind=OTHER):
        await member.join(OTHER)
        await until(lambda: not (tmp_path / "members.json").exists())
