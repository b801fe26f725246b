"""The procedures for those who run a Raft group of agents."""

import asyncio
import json

import pytest

from tests.interop.manual.machine import PATIENCE, lines_of, machines
from tests.support.manual import block
from tests.support.waiting import until

API = "curl http://127.0.0.1:8500/v1"
LIST_SERVERS, DOCTOR = lines_of(block("docs/consensus.md", "operator/raft/configuration"))
ADDRESSES = [f"10.0.0.{number}" for number in range(1, 7)]


async def start(machine, options="", seeds=ADDRESSES, raft="--raft raft --raft-port 8300"):
    own = f"10.0.0.{machine.home.name[-1]}"
    machine.environment["GOSSIP_RPC_AUTH"] = secret = "for gossip doctor and gossip kv"
    machine.write("rpc.key", secret)
    options += " --rpc-auth-file rpc.key" + "".join(f" --join {seed}" for seed in seeds)
    agent = f"exec gossip agent --bind {own} --key-file gossip.key --data-dir off {raft}"
    return await machine.start(f"{agent} {options}", "started ")


async def voters(machine):
    servers = json.loads((await machine.until(LIST_SERVERS)).partition("\n")[2])["Servers"]
    assert sum(each["Leader"] for each in servers) == 1
    return "".join(sorted(each["Node"][-1] for each in servers if each["Voter"]))


async def voters_become(machine, wanted):
    async def are_wanted():
        return await voters(machine) == wanted

    await until(are_wanted, PATIENCE, 0.5)


@pytest.mark.cell(10, seconds=60)
async def test_all_voters_are_replaced_and_three_become_five():
    async with machines(*ADDRESSES) as six:
        agents = await asyncio.gather(*map(start, six[:3]))
        await six[0].until(f"{API}/kv/color -X PUT -d blue", "true")
        assert ":8300 " in await six[0].run("ss -ltn")
        for old, new, wanted in zip(six[:3], six[3:], ("234", "345", "456"), strict=True):
            agents.append(await start(new))
            await new.until(LIST_SERVERS, '"Voter": false')
            await agents.pop(0).stop()
            assert await voters(new) == wanted
            report = await new.until(f"{DOCTOR} || true", r"\nok .* keys ")
            assert "missing" not in report
            assert f"voters {', '.join(f'web-{n}' for n in wanted)}; 1 may fail" in report
            await old.run("rm -r raft")

        await asyncio.gather(*(start(each, "--raft-expect 5") for each in six[:2]))
        for machine in six[3:]:
            await agents.pop(0).stop("QUIT")
            assert machine.home.name[-1] in await voters(six[0])
            agents.append(await start(machine, "--raft-expect 5"))
        await voters_become(six[0], "12456")
        await agents.pop().stop()
        await six[0].until(f"{DOCTOR} || true", "missing or behind: web-6; 1 more may fail")
        assert await six[0].run(f"{API}/kv/color?raw") == "blue"


@pytest.mark.cell(2, seconds=20)
async def test_a_restart_by_sigquit_keeps_the_sessions_and_a_stop_ends_them():
    async with machines(ADDRESSES[0]) as [machine]:
        options = "--raft-expect 1 --agent-grace 60"
        agent = await start(machine, options)
        await machine.until(f"{API}/session/create -X PUT", "ID")
        for signal, sessions in ("QUIT", 1), ("TERM", 0):
            # systemd signals the engine, too.
            await machine.run(f"kill -{signal} $(ss -Hltnp sport 8300 | grep -oP 'pid=\\K\\d+')")
            await agent.stop(signal)
            assert "the engine died" not in agent.said()
            agent = await start(machine, options)
            await machine.until(f"{API}/kv/ready -X PUT", "true")
            assert len(json.loads(await machine.run(f"{API}/session/list"))) == sessions


@pytest.mark.cell(2, seconds=15)
async def test_the_engine_listens_where_its_node_does():
    async with machines(ADDRESSES[0]) as [machine]:
        for host in "0.0.0.0", ADDRESSES[0]:  # behind a port mapping
            agent = await start(machine, f"--bind {host} --advertise 10.0.0.99", seeds=())
            assert f" {host}:8300 " in await machine.run("ss -ltn")
            await agent.stop()


@pytest.mark.cell(6, seconds=30)
async def test_an_agent_with_server_false_votes_only_until_a_server_is_there():
    async with machines(*ADDRESSES[:3]) as (client, fallback, server):
        client.write("agent.toml", "raft_voter = false")
        fallback.write("consul.json", '{"server": false, "ports": {"serf_lan": 7946}}')
        await start(client, "--raft-expect 1 --config-file agent.toml")
        await start(fallback, "--raft-expect 1 --config-file consul.json")
        assert await voters(client) == "2"
        agent = await start(server, "--raft-expect 1")
        await voters_become(client, "3")

        await client.stop("gossip agent")
        await start(client, raft="")  # without an engine, it counts the voters by their tags
        await agent.stop("KILL")
        await client.until(DOCTOR, "0 of 1 voters are left; missing: web-3", code=1)


@pytest.mark.cell(4, seconds=30)
async def test_two_groups_are_reported_and_their_keys_are_merged():
    async with machines(*ADDRESSES[:2]) as (kept, other):
        for machine in kept, other:
            agent = await start(machine, "--raft-expect 1", seeds=())
            await machine.until(f"{API}/kv/{machine.home.name} -X PUT -d 1", "true")
        await other.run("gossip join 10.0.0.1")
        await kept.until(DOCTOR, r"two\s+groups\s+were\s+founded", code=1)
        await other.run(block("docs/recovery.md", "gossip kv export"))
        kept.write("other.json", (other.home / "other.json").read_text())
        await kept.run(block("docs/recovery.md", "gossip kv import"))
        await agent.stop()
        await other.run("mv raft raft.old")
        await start(other, "--raft-expect 1")
        await other.until(f"{API}/kv/?keys", "web-1.*web-2")
