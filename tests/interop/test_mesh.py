"""Real programs through `gossip connect`, while agents, proxies and keys come and go."""

import asyncio
import hashlib
import os
import signal
import subprocess
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web

import gossip
from tests.interop.consul_programs import NO_ROOT
from tests.interop.engine.pool import WITHIN
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import GOSSIP, Agent
from tests.interop.lab.postgres import POSTGRES
from tests.interop.lab.process import Process
from tests.support.http_client import ask
from tests.support.mesh_pool import call, exchanged, program, said
from tests.support.waiting import fault_lasts, repeat


class Machines:
    """Two agents with a key, and the processes that a test starts beside them."""

    def __init__(self, stack):
        self.stack, self.network = stack, Network()
        stack.callback(self.network.close)
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        self.hosts = [self.network.host(number) for number in (1, 2)]
        self.processes = []

    def key(self, name):
        file = self.folder / name
        file.touch(0o600)
        file.write_text(gossip.encode_key(gossip.generate_key()))
        return file

    async def start(self):
        key, self.agents = self.key("key"), []
        for name, host in zip("ab", self.hosts, strict=True):
            options = f"--key-file={key}", f"--join={self.hosts[0]}", "--dns=off"
            self.agents.append(agent := self.kept(Agent(name, host, self.folder, *options)))
            await agent.start()
        await output(*GOSSIP, "intention", "create", f"--http={self.agents[1].address}", "*", "*")

    def kept(self, process):
        self.processes.append(process)
        self.stack.push_async_callback(process.close)
        return process

    async def run(self, name, ready, *command):
        process = self.kept(Process(name))
        await process.spawn([str(each) for each in command])
        await logged(process, ready)
        return process

    def connect(self, agent, service, *options):
        command = "connect", f"--http={self.agents[agent].address}", service, *options
        return self.run(service, "ready: ", *GOSSIP, *command)

    async def between(self, local):
        """The port at which `web` on one machine finds this program of the other one."""
        at = gossip.Address(self.hosts[0], 6000)
        self.db = await self.connect(1, "db", f"--local={local}")
        await self.connect(0, "web", f"--upstream=db:{at}")
        return at


@asynccontextmanager
async def machines():
    async with asyncio.timeout(300), AsyncExitStack() as stack:
        made = Machines(stack)
        try:
            await made.start()
            yield made
        except BaseException as error:
            error.add_note("\n".join(each.report() for each in made.processes))
            raise


async def logged(process, text):
    await process.until(text, WITHIN, lambda: any(text in line for line in process.log) or None)


async def output(*command, **more):
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    process = await asyncio.create_subprocess_exec(*map(str, command), **pipes, **more)
    return (await process.communicate())[0].decode()


@pytest.mark.skipif(
    POSTGRES is None and os.environ.get("GOSSIP_REQUIRE_PEERS", "0") in ("", "0"),
    reason="PostgreSQL is not installed: run tests/interop/peers/postgres.sh",
)
@pytest.mark.cell(8, seconds=15)
async def test_postgresql_answers_whom_the_rules_allow():
    async with machines() as pool:
        data, local = pool.folder / "data", gossip.Address(pool.hosts[1], 5432)
        await output(*NO_ROOT, POSTGRES / "initdb", "--no-sync", "-U", "postgres", data)
        (data / "pg_hba.conf").write_text("host all all 127.0.0.0/8 trust\n")
        server = *NO_ROOT, POSTGRES / "postgres", "-D", data, "-h", local.host, "-k", ""
        postgres = await pool.run("postgres", "ready to accept connections", *server)
        pool.stack.push_async_callback(postgres.ended, WITHIN)
        pool.stack.callback(postgres.signal, signal.SIGINT)  # which ends its children, too
        at = await pool.between(local)

        def psql(query, port=at.port):
            return POSTGRES / "psql", "-h", at.host, "-p", port, "-U", "postgres", "-Atc", query

        rows = await output(*psql("select generate_series(1, 300000)"))
        assert rows.split() == [str(each) for each in range(1, 300001)]
        job = "connect", "job", f"--http={pool.agents[0].address}", f"--upstream=db:{at.host}:6001"
        assert (await output(*GOSSIP, *job, "--", *psql("select 6 * 7", 6001))).endswith("\n42\n")
        if os.geteuid() == 0:
            assert "42" not in (await output(*psql("select 6 * 7"), user=65534, cwd="/")).split()

        waiting = psql("do $$ begin raise notice 'waiting'; perform pg_sleep(600); end $$")
        session = await pool.run("psql", "waiting", *waiting)
        rule = "connect/intentions/exact?source=web&destination=db"
        await ask(pool.agents[0].address, rule, {"Action": "deny"})
        assert await session.ended(WITHIN) == 2  # the connection is lost
        await logged(pool.db, "web may not call db: the rule `deny web to db`")


@pytest.mark.cell(4)
async def test_long_answers_and_websockets_pass():
    piece, pieces, seen = os.urandom(1 << 20), 64, asyncio.Event()

    async def answer(request):
        if request.path == "/socket":
            socket = web.WebSocketResponse()
            await socket.prepare(request)
            await socket.send_str("first")
            async for message in socket:
                await socket.send_bytes(message.data)
            return socket
        response = web.StreamResponse()
        await response.prepare(request)
        await response.write(b"begun\n")
        await seen.wait()  # so nothing on the way waits for more
        for _ in range(pieces):
            await response.write(piece)
        return response

    async with machines() as pool:
        runner = web.ServerRunner(web.Server(answer))
        await runner.setup()
        pool.stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, pool.hosts[1], 8080).start()
        url = f"http://{await pool.between(f'{pool.hosts[1]}:8080')}"
        for version in (aiohttp.HttpVersion11, aiohttp.HttpVersion10):  # chunks; up to the end
            session = aiohttp.ClientSession(version=version, headers={"Connection": "close"})
            async with session, session.get(url) as got:
                assert await got.content.readline() == b"begun\n"
                seen.set()
                digest = hashlib.sha256()
                async for data in got.content.iter_any():
                    digest.update(data)
                assert digest.digest() == hashlib.sha256(piece * pieces).digest()
        async with aiohttp.ClientSession() as session, session.ws_connect(f"{url}/socket") as ws:
            assert await ws.receive_str() == "first"
            for size in (1, 125, 1 << 14, 1 << 20):
                await ws.send_bytes(piece[:size])
                assert await ws.receive_bytes() == piece[:size]
        assert ws.close_code == aiohttp.WSCloseCode.OK


async def while_calling(at, work):
    """Makes one call after the other, each by a new connection, until the work is done."""

    async def call():
        assert await said(at) == b"hi"

    task = asyncio.ensure_future(work)
    try:
        await repeat(call, until=task, every=0.02)
    finally:
        task.cancel()
    await call()


async def passing(agent, count):
    path = "health/connect/db?passing"
    while (reply := await ask(agent.address, path)).status != 200 or len(reply.json) != count:
        await ask(agent.address, f"{path}&wait=1s&index={reply.headers.get('x-consul-index', 1)}")


@pytest.mark.cell(4, seconds=20)
async def test_no_call_fails_while_agents_restart():
    async def restart(agent, number):
        agent.signal(number)
        await agent.ended(WITHIN)
        await agent.close()
        await agent.start()
        await passing(agent, 1)

    async with machines() as pool, program() as local:
        at = await pool.between(local)
        async with call(at) as streams:
            for agent in pool.agents:
                for number in (signal.SIGKILL, signal.SIGTERM):
                    await while_calling(at, restart(agent, number))
            assert await exchanged(streams) == b"x"


@pytest.mark.cell(5)
async def test_no_call_fails_when_a_proxy_hangs_and_is_killed():
    async with machines() as pool, program() as local:
        at = await pool.between(local)
        first = await pool.connect(1, "db", f"--local={local}", "--weight=1000")
        await passing(pool.agents[0], 2)
        first.signal(signal.SIGSTOP)
        calls = [asyncio.create_task(said(at)) for _ in range(10)]
        assert await calls[0] == b"hi"
        calls += [asyncio.create_task(said(at)) for _ in range(10)]
        await fault_lasts(0.1)  # some calls are in a handshake with the stopped proxy now
        first.kill()
        assert await asyncio.gather(*calls) == [b"hi"] * 20
        await while_calling(at, passing(pool.agents[0], 1))


@pytest.mark.cell(5, seconds=30)
async def test_no_call_fails_while_the_key_is_rotated():
    async def rotate(agent):
        path = "agent/connect/ca/roots"
        old = (reply := await ask(agent.address, path)).json["ActiveRootID"]
        await output(*GOSSIP, "keys", "rotate", pool.key("new"), f"--rpc-addr={agent.address.host}")
        while old in [each["ID"] for each in reply.json["Roots"]]:
            reply = await ask(agent.address, f"{path}?index={reply.index}")

    async with machines() as pool, program() as local:
        at = await pool.between(local)
        async with call(at) as streams:
            await while_calling(at, rotate(pool.agents[0]))
            assert await exchanged(streams) == b"x"
