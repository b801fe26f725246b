"""The manual's steps take a pool from open to closed access, and refuse nobody who was served."""

import asyncio
import signal
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest

from tests.interop.closed_access import PyConsul, Unit, as_user, command, shell, site, until
from tests.interop.lab.process import Process
from tests.interop.lab.releases import last_release
from tests.support.http_client import ask
from tests.support.manual import block
from tests.support.mesh_pool import named, program, said
from tests.support.users import NAMELESS, needs_root

pytestmark = needs_root


@pytest.mark.cell(2, seconds=20)
@last_release
async def test_a_client_of_another_user_is_served_throughout(release):
    async with site() as (folder, network, keep):
        agent = keep(Unit("a", network.host(1), folder))
        await agent.start_release(release)
        job = keep(PyConsul("job"))
        await job.start(agent, "nobody")
        await agent.name_users("nobody")
        for step in release, None:
            await job.is_served_again()
            await agent.restart(step)
        await job.is_served_again()
        await agent.assert_only_strangers_are_refused()


@pytest.mark.cell(6, seconds=60)
@last_release
async def test_allowed_calls_pass_throughout_and_a_denied_one_never(release):
    users = {"db": "daemon", "web": "www-data", "evil": "nobody"}
    ports, outcomes = {}, Counter()

    async def start_proxy(service, version):
        agent, port = (b, 0) if service == "db" else (a, 6000 + len(proxies))
        role = f"--local={local}" if service == "db" else f"--upstream=db:{a.address.host}:{port}"
        proxies.append(proxy := keep(Process(service)))
        connect = *command(version), "connect", service, f"--http={agent.address}", role
        await proxy.spawn([*as_user(users[service]), *connect])
        await until(lambda: any("ready: " in line for line in proxy.log))
        ports[service] = port
        return proxy

    async def call_forever():
        while True:
            for caller in "web", "evil":
                answer = b""
                with suppress(OSError):
                    answer = await said((a.address.host, ports[caller]), b"")
                outcomes[caller, answer] += 1

    async def some_calls():
        goal = outcomes.total() + 40
        await until(lambda: outcomes.total() > goal)
        assert outcomes.keys() == {("web", b"rows"), ("evil", b"")}, outcomes

    async with site() as (folder, network, keep), program(named(b"rows")) as local:
        a, b = (keep(Unit(name, network.host(n), folder, f"--join={network.host(1)}"))
                for n, name in enumerate("ab", 1))  # fmt: skip
        for agent in a, b:
            await agent.start_release(release)
        proxies = []
        await shell(f"gossip intention create --http={b.address} --deny evil db", release)
        old = {service: await start_proxy(service, release) for service in users}
        calling = asyncio.create_task(call_forever())
        try:
            await some_calls()
            assert "allowed" in await shell(
                f"gossip intention check --http={b.address} x y", release
            )
            allow_all = block("docs/upgrading.md", "intention create").strip()
            await shell(f"{allow_all} --http={b.address}", release)
            for agent in a, b:
                await agent.name_users(*users.values())
                await agent.restart(None)
                await some_calls()
            for service, proxy in old.items():
                await start_proxy(service, None)
                await some_calls()
                proxy.signal(signal.SIGTERM)
                await proxy.ended(60)
                await some_calls()
        finally:
            calling.cancel()
        for agent in a, b:
            await agent.assert_only_strangers_are_refused()


@pytest.mark.cell(6, seconds=40)
@last_release
async def test_agents_with_raft_keep_each_confirmed_key_and_a_lock(release):
    confirmed = []

    async def write_forever(agent):
        while True:
            key = f"load/{len(confirmed)}"
            reply = await ask(agent.address, f"kv/{key}", b"1", user=NAMELESS)
            assert reply.status == 200, reply.text
            confirmed.append(key)

    async def some_writes(writing):
        goal = len(confirmed) + 20
        await until(lambda: len(confirmed) > goal or writing.done())
        assert not writing.done(), writing.exception()

    async def has_all_voters(agent):
        with suppress(AssertionError):  # it exits with 1 while a voter lags
            rpc = f"--rpc-addr={agent.address.host} --rpc-auth-file={folder / 'rpc.key'}"
            return "1 may fail" in await shell(f"gossip doctor {rpc}")

    async with site() as (folder, network, keep):
        agents = []
        for number, name in enumerate("abc", 1):
            options = f"--join={network.host(1)}", f"--raft={folder / name}/raft"
            agents.append(agent := keep(Unit(name, network.host(number), folder, *options)))
            agent.users = [str(NAMELESS)]
            await agent.start_release(release)
        await agents[0].says("kv/ready", b"1")
        session = (await agents[0].says("session/create", {"Name": "job"})).json["ID"]
        assert (await agents[0].says(f"kv/lock?acquire={session}", b"a")).json
        await until(lambda: has_all_voters(agents[0]))
        for agent, other in zip(agents, [*agents[1:], agents[0]], strict=True):
            writing = asyncio.create_task(write_forever(other))
            try:
                await some_writes(writing)
                await agent.restart(None)
                await some_writes(writing)
            finally:
                writing.cancel()
            await until(partial(has_all_voters, other))
        for agent in agents:
            assert {*(await agent.says("kv/load/?keys")).json} >= {*confirmed}
            assert (await agent.says("kv/lock")).json[0]["Session"] == session
