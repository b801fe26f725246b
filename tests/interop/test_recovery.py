"""The commands of docs/recovery.md, as they stand there, at real agents."""

import asyncio
import json
import os
import shlex
import shutil
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.interop.engine.pool import WITHIN
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import GOSSIP, Agent
from tests.interop.lab.agents import process
from tests.support.http_client import ask
from tests.support.manual import blocks
from tests.support.waiting import until

SAVE, RESTORE, TAKE_OVER, RECOVER, UNDO, *_ = (
    each.text for each in blocks("sh", "docs/recovery.md")
)


class Typing(Agent):
    async def carry_out(self, block):
        """Does what somebody at its machine would type in."""
        for line in block.splitlines():
            if line == "systemctl stop gossip":
                await self.stop()
            elif line == "systemctl start gossip":
                await self.start()
            elif line.startswith("rm "):
                Path(line[3:].replace("/var/lib/gossip", str(self.folder))).unlink()
            else:
                words = shlex.split(line.replace("/var/lib/gossip", str(self.folder)))
                assert words.pop(0) == "gossip"
                pipe = asyncio.subprocess.PIPE
                typed = await asyncio.create_subprocess_exec(
                    *GOSSIP, *words, cwd=self.folder, stdin=pipe, stdout=pipe, stderr=pipe,
                    env={**os.environ, "GOSSIP_HTTP_ADDR": str(self.address)},
                )  # fmt: skip
                out = await typed.communicate(b"y\n")
                assert typed.returncode == 0, (line, out)

    async def doctor(self, code="keys"):
        """Returns the exit code, and the findings with one code."""
        command = *GOSSIP, "doctor", f"--rpc-addr={self.address.host}", "--format=json"
        async with process(*command) as ended:
            findings = json.loads((await ended.communicate())[0])["findings"]
        return ended.returncode, [each["text"] for each in findings if each["code"] == code]


@pytest.mark.cell(5, seconds=30)
async def test_what_was_stored_comes_back_by_the_commands_of_the_page():
    network = Network()
    with tempfile.TemporaryDirectory() as place:
        a = Typing("a", network.host(1), Path(place))
        b = Typing("b", network.host(2), Path(place), f"--join={network.host(1)}")
        try:
            await a.start()
            await a.says("kv/flag", body=b"on")
            await a.carry_out(SAVE)
            for key in "flag", "new":
                await a.says(f"kv/{key}", body=b"off")
            await a.carry_out(RESTORE)
            assert (await ask(a.address, "kv/flag?raw")).text == "on"
            assert (await ask(a.address, "kv/new")).status == 404
            await a.stop()
            for agent in a, b:
                agent.options += [f"--raft={agent.folder / 'raft'}", "--raft-expect=2"]
                await agent.start()
            await a.says("kv/newer", body=b"1")
            await a.carry_out(TAKE_OVER)
            assert (await ask(b.address, "kv/flag?raw")).text == "on"
            b.kill()
            await b.close()
            shutil.rmtree(b.folder)
            await a.carry_out(RECOVER)
            assert (await a.says("kv/?keys")).json == ["flag", "newer"]
            await b.start()
            assert (await b.says("kv/flag?raw")).text == "on"
        except BaseException:
            print(a.report(), b.report())
            raise
        finally:
            await asyncio.gather(a.close(), b.close())
            network.close()


@pytest.mark.cell(5, seconds=40)
async def test_doctor_fails_at_an_agent_without_a_leader_or_with_a_stop_which_the_page_undoes():
    network = Network()
    with tempfile.TemporaryDirectory() as place:
        a = Typing("a", network.host(1), Path(place))
        b = Typing("b", network.host(2), Path(place), f"--join={network.host(1)}")
        try:
            for agent in a, b:
                agent.options += [f"--raft={agent.folder / 'raft'}", "--raft-expect=2"]
            await a.start()
            code, [finding] = await a.doctor()
            assert (code, finding.endswith("1 of 2 servers are there: a")) == (1, True)
            await b.start()
            await a.says("kv/flag", body=b"on")
            await b.stop()
            await a.carry_out(RECOVER)
            await b.start()
            refused = await ask(b.address, "kv/flag")
            assert (refused.status, "b has stopped serving" in refused.text) == (500, True)
            assert await b.doctor() == (1, [refused.text.strip()])
            assert any("ERROR" in line and refused.text.strip() in line for line in b.log)
            assert (await a.doctor())[1] == []
            assert "has 1 of 2 voters" in (await a.doctor("voters"))[1][0]
            await a.stop()
            await b.carry_out(UNDO)
            assert "No cluster leader" in (await ask(b.address, "kv/flag")).text
        except BaseException:
            print(a.report(), b.report())
            raise
        finally:
            await asyncio.gather(a.close(), b.close())
            network.close()


@pytest.mark.cell(5, seconds=30)
async def test_one_rebooted_agent_of_five_gives_new_machines_all_data_but_their_services():
    async def has_all(agent):
        paths = "kv/?keys", "connect/intentions", "catalog/nodes"
        return all(["billing" in (await ask(agent.address, path)).text for path in paths])

    with tempfile.TemporaryDirectory() as place, closing(Network()) as network:
        join = f"--join={network.host(1)}"
        agents = [Agent(f"a{n}", network.host(n), Path(place), join) for n in range(1, 6)]
        writer, *lost, survivor = agents
        try:
            for agent in agents:
                await agent.start()
                await agent.says("agent/service/register", {"Name": "web"})
            rule = "connect/intentions/exact?source=web&destination=billing"
            await writer.says(rule, {"Action": "deny"})
            await writer.says("kv/billing", b"on")
            await writer.says("catalog/register", {"Node": "billing", "Address": network.host(9)})
            await until(lambda: has_all(survivor), WITHIN, 0.1)
            for agent in writer, *lost:
                agent.kill()
                await agent.close()
                shutil.rmtree(agent.folder)
            await survivor.stop()
            for agent in agents:  # the new machines form a pool before the survivor is back
                await agent.start()
            for agent in agents:
                await until(lambda agent=agent: has_all(agent), WITHIN, 0.1)
                assert ("web" in (await agent.says("agent/services")).json) == (agent is survivor)
        finally:
            await asyncio.gather(*(agent.close() for agent in agents))
