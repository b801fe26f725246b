"""Members with services, and a client that looks them up once a second.

`api` has four instances, on the last four members. The last member also has the only instance of
`billing`, and the primary of `db`, whose replica is on another member. The client runs on the first
member, and asks both `Services` and Consul's HTTP API.
"""

import asyncio
import json
from collections import Counter
from functools import partial
from urllib.parse import quote

from aiohttp import web

import gossip
from gossip.catalog import Services
from gossip.servers.http import Server
from tests.compare.programs import aging, faults
from tests.compare.programs.trouble import Trouble

SERVICES = {
    "killed": [("api", "")],  # these two exist only in the past of an aged pool
    "lost": [("api", "")],
    "web-1": [("db", "replica")],
    "api-0": [("api", "")],
    "api-1": [("api", "")],
    "api-2": [("api", "")],
    "api-3": [("api", ""), ("billing", ""), ("db", "primary")],
}
API_MEMBERS = {"api-0", "api-1", "api-2", "api-3"}
PRIMARY = "health/service/db?passing&filter=" + quote('Service.Meta.role == "primary"')
RECOVERY_SECONDS = 150


async def run_member(name, catalogs):
    node = gossip.Node(name, seeds=["web-0"], state=True)
    async with node, Services(node) as catalog:
        for service, role in SERVICES.get(name, [("web", "")]):
            await catalog.register(service, port=80, meta={"role": role})
        catalogs[name] = catalog
        await asyncio.Event().wait()


async def no_wait(*_):
    pass


async def serve_http(catalog):
    """`Server.start` opens a real socket, so aiohttp calls the server's handler instead."""
    api = Server(catalog).api
    api._wait = no_wait  # it needs a connection of that socket, and no lookup here blocks
    handler = web.Server(api.handle)
    return await asyncio.get_running_loop().create_server(handler, "127.0.0.1", 8500)


async def get(path):
    reader, writer = await asyncio.open_connection("127.0.0.1", 8500)
    writer.write(f"GET /v1/{path} HTTP/1.0\r\nHost: localhost\r\n\r\n".encode())
    response = await reader.read()
    writer.close()
    return json.loads(response.partition(b"\r\n\r\n")[2])


async def look_up(catalog, hosts, affected):
    """Returns what is wrong at this moment."""
    in_use = {each.node for each in catalog.find("api", passing=True)}
    picked = {getattr(catalog.pick("api"), "node", None) for _ in range(100)} & API_MEMBERS
    running = API_MEMBERS & {host.name for host in hosts if host.running}
    healthy = API_MEMBERS - {host.name for host in affected}
    checks = await get("health/node/api-3")
    return {
        "empty lookups": not catalog.find("billing", passing=True),
        "empty lookups with a filter": not await get(PRIMARY),
        "lookups with a critical node": any(each["Status"] == "critical" for each in checks),
        "lookups without a healthy instance": not healthy <= in_use,
        "lookups with under half of the instances": 2 * len(picked) < len(API_MEMBERS),
        "lookups with an ended instance": not in_use <= running,
        "incomplete": in_use != API_MEMBERS,
    }


async def story(size, count, fault, aged, world):
    catalogs, wrong, last_wrong = {}, Counter(), 0

    async def watch():
        nonlocal last_wrong
        while True:
            found = await look_up(catalogs["web-0"], hosts, affected)
            last_wrong = world.now if any(found.values()) else last_wrong
            del found["incomplete"]
            wrong.update({measure: int(is_wrong) for measure, is_wrong in found.items()})
            await asyncio.sleep(1)

    names = [f"web-{number}" for number in range(size - 4)] + sorted(API_MEMBERS)
    hosts = [await world.run(run_member, name, catalogs) for name in names]
    affected = hosts[-count:]
    if aged:
        await aging.age(world, run_member, catalogs)
    await asyncio.sleep(20 + world.seed % 7 / 3)
    async with await serve_http(catalogs["web-0"]), asyncio.TaskGroup() as tasks:
        watching = tasks.create_task(watch())
        await fault(world, affected)
        repaired = world.now
        await asyncio.sleep(RECOVERY_SECONDS)
        watching.cancel()
    return {**wrong, "time until normal, s": max(0, last_wrong - repaired)}


def play(size, count, fault, seed, aged=False):
    return aging.play(partial(story, size, count, fault, aged), seed)


FAULTS = {
    "no fault": faults.no_fault,
    "deploy": faults.deploy,
    "kills": partial(faults.kills, seconds=2),
    "power cut of 30 s": partial(faults.power_cut, seconds=30),
    "outage of 45 s": partial(faults.outages, seconds=45),
    "short outages": partial(faults.outages, seconds=2, times=8, between=8),
    "pause of 15 s": partial(faults.pauses, seconds=15),
    "short pauses": partial(faults.pauses, seconds=2.5, times=4, between=2.5),
    "loss of 5%": partial(faults.packet_loss, lost=0.05, seconds=60),
}
SHORT = {("short pauses", 1), ("short outages", 3), ("power cut of 30 s", 1), ("deploy", 1)}

TROUBLES = [
    Trouble(
        f"services: {name}, {count} of {size}",
        partial(play, size, count, fault),
        short=(name, count) in SHORT,
        ages=size == 8,
    )
    for name, fault in FAULTS.items()
    for size, count in [(8, 1), (24, 3)]
]
