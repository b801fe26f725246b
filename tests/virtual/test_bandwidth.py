"""`world.network(bandwidth=...)` limits the TCP traffic of each host."""

import asyncio
import math
import random

import pytest

import gossip
import gossip.sim
from tests.app.pool import on

MEGABYTE_A_SECOND = 8e6
MEGABYTE = random.Random(1).randbytes(10**6)


class Machine:
    """A host that keeps what each connection brings."""

    def __init__(self, world, name):
        self.name = name
        self.received = []
        self.host = world.start(self._serve, name)

    async def _serve(self, name):
        async def receive(reader, writer):
            self.received.append(data := bytearray())
            while piece := await reader.read(1 << 20):
                data += piece
            writer.close()

        async with await asyncio.start_server(receive, "0.0.0.0", 80) as server:
            await server.serve_forever()

    def upload(self, target, data=MEGABYTE):
        """Returns a task, whose result is the upload's seconds."""

        async def send():
            reader, writer = await asyncio.open_connection(target.name, 80)
            began = asyncio.get_running_loop().time()
            writer.write(data)
            writer.write_eof()
            await reader.read()
            writer.close()
            assert data in target.received
            return asyncio.get_running_loop().time() - began

        return on(self, send())


async def start(world):
    world.network(bandwidth=MEGABYTE_A_SECOND)
    machines = {name: Machine(world, name) for name in "abcd"}
    await asyncio.sleep(1)
    return machines


@pytest.mark.parametrize(
    ("uploads", "seconds"),
    [("ab", 1), ("ab ac ad", 3), ("ba ca da", 3), ("ab ba", 1), ("ab cd", 1), ("aa", 0)],
)
@gossip.sim.test(seeds=1)
async def test_the_connections_of_a_host_share_its_rate_in_each_direction(world, uploads, seconds):
    machines = await start(world)
    tasks = [machines[source].upload(machines[target]) for source, target in uploads.split()]
    assert await asyncio.gather(*tasks) == pytest.approx([seconds] * len(tasks), abs=0.05)


@gossip.sim.test(seeds=1)
async def test_a_small_message_does_not_wait_for_another_connection(world):
    a, b, *_ = (await start(world)).values()
    large = a.upload(b)
    await asyncio.sleep(0.1)
    assert await a.upload(b, b"small") < 0.05
    await large


@gossip.sim.test(seeds=1)
async def test_one_connection_fills_a_long_and_fast_link(world):
    a, b, *_ = (await start(world)).values()
    world.network(bandwidth=20 * MEGABYTE_A_SECOND, delay=(0.04, 0.04))
    assert await a.upload(b, 10 * MEGABYTE) == pytest.approx(0.5 + 0.08, abs=0.02)


@pytest.mark.parametrize(("bandwidth", "seconds"), [(None, 1), (4e6, 1.5), (math.inf, 0.5)])
@gossip.sim.test(seeds=1)
async def test_a_change_applies_to_a_running_transfer(world, bandwidth, seconds):
    a, b, *_ = (await start(world)).values()
    upload = a.upload(b)
    await asyncio.sleep(0.5)
    world.network(bandwidth=bandwidth)
    assert await upload == pytest.approx(seconds, abs=0.05)


@gossip.sim.test(seeds=1)
async def test_a_power_cut_loses_what_waits_for_the_link(world):
    a, b, *_ = (await start(world)).values()
    a.upload(b)
    await asyncio.sleep(0.1)
    world.crash(a.host)
    await asyncio.sleep(5)
    assert len(b.received[0]) == pytest.approx(100_000, abs=15_000)


@pytest.mark.parametrize("bandwidth", [0, -1, 100, 10_000, math.nan, "100M"])
@gossip.sim.test(seeds=1)
async def test_a_number_of_megabits_is_refused_with_the_right_unit(world, bandwidth):
    with pytest.raises(gossip.ArgumentError, match="100e6 for 100 Mbit/s"):
        world.network(bandwidth=bandwidth)
