"""`gossip doctor --strict`, which tells a script whether it may stop the next agent."""

import asyncio

import pytest
from click.testing import CliRunner

import gossip
from gossip._admin import connectivity
from gossip.cli.main import main
from tests.support import rpc_agents
from tests.support.nodes import serf_node

pytestmark = pytest.mark.sockets(runs=1)


async def doctor(*arguments):
    return await asyncio.to_thread(CliRunner().invoke, main, ["doctor", *arguments])


@pytest.mark.parametrize(
    ("code", "level", "exit_codes"),
    [
        ("raft-folder", "NOTE", [0, 0]),
        ("voters", "WARN", [0, 1]),
        ("zones", "WARN", [0, 0]),
        ("suspect", "WARN", [0, 0]),
        ("checks", "FAIL", [0, 0]),
        ("keys", "FAIL", [1, 1]),
    ],
)
async def test_strict_also_fails_for_a_warning(monkeypatch, code, level, exit_codes):
    async def problems(context):
        return [gossip.Problem(0.0, code, "a", "its text")]

    monkeypatch.setattr(connectivity, "raft_problems", problems)
    async with rpc_agents.agent() as agent:
        runs = [await doctor(f"--rpc-addr={agent.address}", *more) for more in ([], ["--strict"])]
    assert [each.exit_code for each in runs] == exit_codes
    assert runs[1].output.splitlines()[1].split()[:2] == [level, code]


async def test_strict_does_not_pass_by_asking_a_node_instead_of_the_agent(monkeypatch):
    async with serf_node("a", label="gate") as node:
        monkeypatch.setenv("GOSSIP_BIND", str(node.address))
        assert (await doctor("--label=gate")).exit_code == 0
        done = await doctor("--label=gate", "--strict")
    assert (done.exit_code, "--strict needs an agent" in done.output) == (3, True)
