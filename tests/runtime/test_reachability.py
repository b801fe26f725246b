"""When a node reports that only the first port of another machine is reachable."""

import pytest

import gossip
from gossip._runtime.address.reachability import Reachability
from tests.support import wire
from tests.support.nodes import node, stranger
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize(("is_suspect", "codes"), [(False, ["ports"]), (True, [])])
async def test_a_closed_port_is_reported_unless_its_worker_may_have_ended(is_suspect, codes):
    quiet = {"crash_evidence": False, "silence_timeout": 0, "leave_timeout": 0.01}
    async with node("here", **quiet) as here, node("first", **quiet) as first:
        worker = await node("worker", here, **quiet).start()
        await until(lambda: len(here.alive()) == 2)
        await worker.close()
        if is_suspect:
            with stranger() as sock:
                claim = wire.suspect(b"worker", here.member("worker").incarnation, b"first")
                sock.sendto(claim, tuple(here.address))
            await until(lambda: here.member("worker").status == "suspect")
        check = Reachability(here._driver, gossip.Config(probe_interval=0.02, probe_timeout=0.01))
        ports = range(first.address.port, first.address.port + 2)
        await check._check_host("127.0.0.1", [here.member("worker")], ports)
        assert [each.code for each in here.problems() if each.code == "ports"] == codes


@pytest.mark.parametrize(("has_restarted", "codes"), [(False, ["ports"]), (True, [])])
@pytest.mark.parametrize("back_at", [3, 4])
async def test_the_check_outlasts_a_short_suspicion_of_the_worker(has_restarted, codes, back_at):
    class BrieflySuspect(Reachability):
        tries = 0

        async def _has_only(self, first, members):
            self.tries += 1
            return not (has_restarted and self.tries > back_at)

        def _still_runs(self, member):
            return self.tries >= back_at

    async with node("here") as here:
        config = gossip.Config(probe_interval=0.02, probe_timeout=0.01)
        check = BrieflySuspect(here._driver, config)
        await check._check_host("127.0.0.1", here.alive(), range(7946, 7948))
        assert [each.code for each in here.problems() if each.code == "ports"] == codes
