"""`gossip why` names the fault that each member had."""

from __future__ import annotations

import signal

import pytest

from tests.interop.lab.agents import Agent, agent
from tests.interop.lab.cable import Cable


async def verdict(at: Agent, name: str) -> str:
    output, code = await at.run("why", name)
    assert code == 1, output
    return output.splitlines()[-1]


PATIENT = ["--suspicion-mult=8"]  # a busy machine may take its time to refute


@pytest.mark.cell(4, seconds=60)
async def test_each_fault_of_a_member_has_its_explanation() -> None:
    with Cable() as cable:
        seed, second = cable.host("here", 1), cable.host("here", 2)
        async with (
            agent(cable, "here", 1, options=PATIENT) as here,
            agent(cable, "here", 2, seed, options=PATIENT) as other,
            agent(cable, "there", 1, seed, second, options=PATIENT) as there,
        ):
            await other.said("joined", "there-1")
            cable.drop("there", "udp", seed)
            assert "UDP from here to there-1" in await verdict(here, "there-1")
            cable.pass_on("there")
            cable.drop("there", "udp")
            await here.said("UDP packets to there-1", "fail")
            assert "no other member reaches it" in await verdict(here, "there-1")
            cable.pass_on("there")
            assert "here-1 finds that UDP between them fails" in await verdict(here, "there-1")

            for _ in range(3):
                there.process.send_signal(signal.SIGSTOP)
                await here.said("suspect", "there-1")
                there.process.send_signal(signal.SIGCONT)
                await here.said("refuted", "there-1")
            late = await verdict(here, "there-1")  # three stalls in a row can make it unstable
            assert late.startswith(("It answers, but late", "It is unstable"))
            assert "its load" in late

            cable.cut()
            await here.said("failed", "there-1")
            assert "Its host, or the network to it, is down." in await verdict(here, "there-1")
            cable.mend()
            await here.said("joined", "there-1")

            there.process.kill()
            await here.said("failed", "there-1")
            assert "Its process is gone, its host answers." in await verdict(here, "there-1")
