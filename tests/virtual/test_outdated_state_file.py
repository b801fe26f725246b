"""A node whose state file is days behind its pool."""

import asyncio

import gossip
import gossip.sim


@gossip.sim.test(seeds=1, within=4 * 86400)
async def test_the_node_and_its_new_file_have_all_records_of_the_pool(world, tmp_path):
    at_start = []

    async def program(name, path):
        async with gossip.Node(name, seeds=["disk", "worker"], state=True, state_path=path) as node:
            at_start.append(len(node.state.shared))
            await asyncio.Event().wait()

    disk = await world.run(program, "disk", tmp_path / "shared.db")
    await asyncio.sleep(5)
    worker = await world.run(program, "worker", None)
    worker.node.state.shared.update({f"key/{number}": b"1" for number in range(3000)})
    await asyncio.sleep(30)
    await world.stop(disk)
    world.stall(worker, 60 * 3600)  # its uptime goes on, and nothing is computed
    await asyncio.sleep(60 * 3600 + 1)
    await world.restart(disk)
    await asyncio.sleep(10)
    await world.stop(worker)
    await world.stop(disk)
    await world.restart(disk)
    assert (tmp_path / "shared.db.old").exists()
    assert at_start[2:] == [3000, 3000]
