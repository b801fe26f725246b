"""A seed's machine is reached on the next ports of the range if its first worker is frozen."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._runtime.join.joiner import Joiner

PORTS = range(7946, 7978)


def joiner_for(machine, dialed, ports=PORTS):
    """machine: the ports that answer (True) or hang (False). All others refuse."""

    async def dial(address, _):
        dialed.append(address.port)
        if address.port not in machine:
            raise gossip.RequestError("connection refused")
        if not machine[address.port]:
            await asyncio.sleep(10)
            raise gossip.TimeoutExpired("timed out")
        return False

    return Joiner("me", 7946, frozenset(), False, dial, ports)


@gossip.sim.test(seeds=1)
async def test_frozen_workers_cost_a_second_each_and_empty_ports_nothing(world):
    joiner, began = joiner_for({7946: False, 7948: False, 7970: True}, []), world.now
    report = await joiner.join(["10.0.0.2"], None)
    assert [each.address.port for each in report.seeds[0].contacts if each.reached] == [7970]
    assert world.now - began == pytest.approx(2, abs=0.1)
    assert await joiner.redial(gossip.Address("10.0.0.2", 7946))


@gossip.sim.test(seeds=1)
async def test_a_dead_machine_fails_as_soon_as_its_first_port_does(world):
    joiner, began = joiner_for(dict.fromkeys(PORTS, False), []), world.now
    with pytest.raises(gossip.JoinError, match=r"10\.0\.0\.2:7946: timed out"):
        await joiner.join(["10.0.0.2"], None)
    assert world.now - began == pytest.approx(10, abs=0.1)


@gossip.sim.test(seeds=1)
async def test_a_dial_may_fail_before_it_is_awaited_as_with_eager_tasks(world):
    def dial(*_):
        failed = asyncio.get_running_loop().create_future()
        failed.set_exception(gossip.RequestError("no route to host"))
        return failed

    with pytest.raises(gossip.JoinError, match="no route to host"):
        await Joiner("me", 7946, frozenset(), False, dial, PORTS).join(["10.0.0.2"], None)


@pytest.mark.parametrize(
    ("seed_text", "ports"),
    [("10.0.0.2", None), ("web/10.0.0.2", PORTS), ("10.0.0.2:7947", PORTS), ("10.0.0.2:80", PORTS)],
)
@gossip.sim.test(seeds=1)
async def test_only_a_nameless_seed_at_the_first_port_stands_for_a_range(world, seed_text, ports):
    dialed = []
    await joiner_for(dict.fromkeys([80, *PORTS], False), dialed, ports).attempt([seed_text], None)
    assert len(dialed) == 1
