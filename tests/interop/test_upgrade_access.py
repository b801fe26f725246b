"""The manual's steps take a pool from open to closed access, and refuse nobody who was served."""

import asyncio
import signal
from collections import Counter
from contextlib import suppress

import pytest

from tests.interop.closed_access import PyConsul, Unit, as_user, command, shell, site, until
from tests.interop.lab.process import Process
from tests.interop.lab.releases import last_release
from tests.support.manual import block
from tests.support.mesh_pool import named, program, said
from tests.support.users import needs_root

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
