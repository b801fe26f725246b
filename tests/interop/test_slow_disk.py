"""A write is confirmed only after an fsync, which no kill can show. This also keeps the benchmark
of writes working."""

import shutil
import tempfile
from contextlib import closing

import pytest

from bench.reports.consul_writes import DISKS, OPTIONS, WRITES, one_round
from tests.interop.differential.agents import GossipAgent
from tests.interop.lab.addresses import Network


@pytest.mark.skipif(shutil.which("strace") is None, reason="strace makes the slow disk")
@pytest.mark.cell(2)
async def test_each_write_waits_for_the_disk():
    with tempfile.TemporaryDirectory() as folder, closing(Network()) as network:
        async with GossipAgent("a", network.host(1), network.host(1), folder, OPTIONS) as agent:
            agent.inside = DISKS["20 ms"]
            await agent.start()
            for what, write in WRITES.items():
                assert min(await one_round(agent, write, writers=1)) >= 20, what
