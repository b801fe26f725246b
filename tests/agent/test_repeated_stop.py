"""Once an agent is stopping, neither a first signal nor a leave cancels its vote's handover."""

import asyncio
import logging
import signal
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from gossip.agent import lifecycle
from gossip.agent.config.merge_sources import load_settings
from gossip.cli.main import main
from tests.support.waiting import SECONDS_MAX

pytestmark = pytest.mark.sockets(runs=1)


class SlowGroup:
    """A Raft group whose handover lasts until the test ends it."""

    def __init__(self, *_, **__):
        self.presence = SimpleNamespace()
        self.kv = SimpleNamespace(hold=lambda: None)
        self.membership = SimpleNamespace(restarting=False, handover_failure="")
        self.closing = asyncio.Event()
        self.spare_is_ready = asyncio.Event()
        self.has_handed_over = False

    async def start(self):
        pass

    async def close(self):
        self.closing.set()
        await self.spare_is_ready.wait()
        self.has_handed_over = not self.membership.restarting


@pytest.mark.parametrize(
    ("first", "second"),
    [("leave", "SIGTERM"), ("leave", "SIGQUIT"), ("leave", "leave"), ("SIGTERM", "leave")],
)
async def test_a_second_request_to_stop_lets_the_handover_end(monkeypatch, tmp_path, first, second):
    monkeypatch.setattr(lifecycle, "log_to_stderr", lambda *_: logging.NullHandler())
    monkeypatch.setattr("gossip.consensus.Group", SlowGroup)
    flags = {"bind": "127.0.0.1:0", "serve": "off", "http": "127.0.0.1:0", "raft": str(tmp_path)}
    agent = lifecycle.Agent(lambda: load_settings(flags, environment={}), reloads=False)
    group = agent.context.group
    started = asyncio.Event()

    def stop(how):
        return agent.context.leave() if how == "leave" else agent.stop(signal.Signals[how])

    async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as tasks:
        tasks.create_task(agent.run(lambda *_: started.set()))
        await started.wait()
        stop(first)
        await group.closing.wait()
        stop(second)
        group.spare_is_ready.set()
    assert group.has_handed_over


@pytest.mark.parametrize(("failure", "code"), [("", 0), ("no spare has taken the vote", 1)])
async def test_gossip_leave_returns_only_when_the_handover_has_ended_and_says_how(
    monkeypatch, tmp_path, failure, code
):
    monkeypatch.setattr(lifecycle, "log_to_stderr", lambda *_: logging.NullHandler())
    monkeypatch.setattr("gossip.consensus.Group", SlowGroup)
    flags = {"bind": "127.0.0.1:0", "serve": "off", "raft": str(tmp_path)}
    flags |= {"rpc_addr": "127.0.0.1:0", "http": "127.0.0.1:0"}
    started = asyncio.Event()
    agent = lifecycle.Agent(lambda: load_settings(flags, environment={}), reloads=False)
    group = agent.context.group
    async with asyncio.timeout(SECONDS_MAX), asyncio.TaskGroup() as tasks:
        tasks.create_task(agent.run(lambda *_: started.set()))
        await started.wait()
        words = ["leave", f"--rpc-addr={agent.context.address_of('rpc_addr')}"]
        leaving = tasks.create_task(asyncio.to_thread(CliRunner().invoke, main, words))
        await group.closing.wait()
        group.membership.handover_failure = failure
        group.spare_is_ready.set()
        done = await leaving
    assert (done.exit_code, failure in done.stderr) == (code, True)
