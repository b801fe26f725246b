"""A check's output without a new status is replicated late, but is not dropped."""

import asyncio

import gossip
import gossip.sim
from gossip.catalog import TTL, Services
from gossip.catalog.output_pacer import OUTPUT_SECONDS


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


def writes_of_a_failing_check(reports):
    """reports: pairs of an output and the seconds after it. Returns each listed output's time."""
    listed = {}

    async def program(name):
        async with gossip.Node(name, state=True) as node, Services(node) as services:
            await services.register("web", check=TTL(3600))
            began = (clock := asyncio.get_running_loop().time)()
            for output, seconds in reports:
                services.report("web", "critical", output)
                for _ in range(seconds):
                    await asyncio.sleep(0.01)
                    listed.setdefault(services.find("web")[0].checks[-1].output, clock() - began)
                    await asyncio.sleep(0.99)

    async def scenario(world):
        await world.run(program, "a")
        await asyncio.sleep(sum(seconds for _, seconds in reports) + 60)

    gossip.sim.World(seed=1).play(scenario)
    return {output: round(at) for output, at in listed.items()}


def test_the_new_reason_of_a_failing_check_is_written_soon_and_needs_no_further_result():
    reports = ("a", 1), ("b", 1), ("c", 700), ("d", 1), ("e", 5)
    assert writes_of_a_failing_check(reports) == {"a": 0, "b": 1, "c": 3, "d": 702, "e": 703}


def test_a_failing_check_whose_output_changes_each_time_is_written_ever_more_rarely():
    written = writes_of_a_failing_check([(str(number), 10) for number in range(120)])
    assert [*written.values()] == [0, 10, 20, 30, 40, 56, 88, 152, 280, 536, 836, 1136]


def test_a_repeated_output_does_not_delay_the_next_one():
    assert listed_outputs("aaaab") == "aaaab"
