"""Which seeds delay the tasks of workers that share a machine, as those of a world cannot."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

import gossip
from gossip._runtime.diagnostics.problems import Problems
from gossip._runtime.join.other_machines import OtherMachines
from gossip.reports import Contact, JoinReport, SeedReport
from tests.app.fleet import DEVICES, forever, stats
from tests.support.waiting import until

ITSELF = Contact(gossip.Address("127.0.0.1", 7946), itself=True)
SIBLING = Contact(gossip.Address("127.0.0.1", 7947))
REFUSED_HERE = Contact(gossip.Address("::1", 7946), "refused")
REFUSED_ELSEWHERE = Contact(gossip.Address("10.0.0.6", 7946), "refused")


@pytest.mark.parametrize(
    ("seeds", "waits"),
    [
        ([(ITSELF, REFUSED_HERE)], False),
        ([(ITSELF,), (REFUSED_HERE,)], True),
        ([(SIBLING,), (REFUSED_HERE,)], False),
        ([(ITSELF, REFUSED_ELSEWHERE)], True),
        ([(SIBLING,), (REFUSED_ELSEWHERE,)], True),
    ],
)
def test_tasks_wait_only_for_seeds_that_may_belong_to_another_pool(seeds, waits):
    machines = OtherMachines({"10.0.0.5", "127.0.0.1"}, Problems())
    machines.are_missing(JoinReport(tuple(SeedReport("seed", each) for each in seeds)))
    assert machines.may_miss_pool() == waits


@pytest.mark.sockets(runs=1)
async def test_workers_of_one_machine_wait_together(gossip_isolated):
    def failing_seeds():
        raise OSError

    async def poll(key):
        await forever()

    @asynccontextmanager
    async def worker(name, *seeds):
        app = gossip.App("test")
        app.task(keys=DEVICES)(poll)
        async with gossip.Node(name, seeds=[failing_seeds, *seeds]) as node, app.run(node):
            yield SimpleNamespace(node=node)

    async with worker("a") as first, worker("b", str(first.node.address)) as second:
        await until(lambda: stats(first)["waiting"] + stats(second)["waiting"] == len(DEVICES))
        assert stats(first)["starts_total"] == stats(second)["starts_total"] == 0
