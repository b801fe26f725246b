"""A check's output without a new status is replicated late, but is not dropped."""

import asyncio

import gossip
import gossip.sim
from gossip.catalog import TTL, Services
from gossip.catalog.services import OUTPUT_SECONDS


def listed_outputs(reported):
    """Reports three outputs in each `OUTPUT_SECONDS`. Returns the catalog's output after each."""
    listed = []

    async def program(name):
        async with gossip.Node(name, state=True) as node, Services(node) as services:
            await services.register("web", check=TTL(OUTPUT_SECONDS))
            for output in reported:
                services.report("web", "passing", output)
                await asyncio.sleep(OUTPUT_SECONDS / 3 + 1)
                listed.append(services.find("web")[0].checks[-1].output)

    async def scenario(world):
        await world.run(program, "a")
        await asyncio.sleep(len(reported) * OUTPUT_SECONDS / 2)

    gossip.sim.World(seed=1).play(scenario)
    return "".join(listed)


def test_an_output_that_was_held_back_is_written_with_a_later_equal_result():
    assert listed_outputs("abbbb") == "aaabb"


def test_an_output_that_changes_each_time_is_still_held_back():
    assert listed_outputs("abcdefg") == "aaadddg"


def test_a_repeated_output_does_not_delay_the_next_one():
    assert listed_outputs("aaaab") == "aaaab"
