"""An engine that has to exit is started again, and its application logs why."""

import resource
from pathlib import Path

import pytest

from tests.interop.engine.pool import WITHIN, pool
from tests.interop.lab.agent import Agent
from tests.support.waiting import until

REASON = "the engine died: a change of the servers was not stored: folder"


def fail_writes_of_engine(application):
    """The limit ends with that engine's process."""
    children = Path(f"/proc/{application.id}/task").glob("*/children")
    engine = int("".join(each.read_text() for each in children))
    resource.prlimit(engine, resource.RLIMIT_FSIZE, (1, resource.RLIM_INFINITY))


async def logs_reason(application):
    await until(lambda: any(REASON in line for line in application.log), WITHIN, 0.1)


@pytest.mark.cell(4, seconds=15)
async def test_a_group_restarts_a_leader_that_cannot_store_a_change_of_servers():
    async with pool(1, expect=1) as ctl:
        leader = await ctl.led()
        version = await leader.call("set", key="color", value="red")
        fail_writes_of_engine(leader)
        spare = await ctl.start(2)
        await logs_reason(leader)
        await spare.call("set", key="color", value="blue", if_version=version)


@pytest.mark.cell(4, seconds=15)
async def test_an_agent_restarts_a_leader_that_cannot_store_a_change_of_servers():
    async with pool(0) as ctl:
        first, second = map(ctl.network.host, (1, 2))
        leader = Agent("a", first, ctl.folder, f"--raft={ctl.place(1)}", "--raft-expect=1")
        spare = Agent("b", second, ctl.folder, f"--raft={ctl.place(2)}", f"--join={first}")
        try:
            await leader.start()
            await leader.says("kv/color", b"red")
            fail_writes_of_engine(leader)
            await spare.start()
            await logs_reason(leader)
            await leader.says("kv/size", b"1")
            assert (await spare.says("kv/color?raw")).text == "red"
        finally:
            await leader.close()
            await spare.close()
