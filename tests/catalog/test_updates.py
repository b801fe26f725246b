"""Services and intentions are updated by change, and always equal those of a new reader."""

from __future__ import annotations

import asyncio
import random

import pytest

from gossip._io import slices
from gossip.catalog import Intentions, Services, discovery, intentions
from tests.support.catalog_nodes import node, services, until
from tests.support.invented_members import QUIET, alive, claim, receive
from tests.support.waiting import until as eventually


async def test_only_a_change_of_the_service_itself_drops_its_results():
    async with services("a") as a:
        await a.register("web", port=80)
        before = discovery.compute_choice(a._tracker, ("pick", "web", None, False))
        a.node.state["unrelated"] = b"1"
        await a.register("db")
        assert discovery.compute_choice(a._tracker, ("pick", "web", None, False)) is before
        await a.register("web", port=81)
        assert a.pick("web").port == 81


async def test_members_without_services_cost_nothing_until_all_nodes_are_listed():
    async with services("a", **QUIET) as a:
        await a.register("web")
        receive(a.node, alive(0), alive(1), claim("dead", 1, 1))
        await eventually(lambda: not a.node._driver.core.waiting)
        assert len(a.find("web")) == 1
        assert [host.name for host in a._tracker.current().hosts()] == ["a"]
        listed = [(host.name, host.failed) for host in a.look().hosts()]
        assert listed == [("a", False), ("m0", False), ("m1", True)]
        receive(a.node, alive(2))
        await eventually(lambda: a.look().host("m2"))
        await a.node.close()


async def test_a_member_that_registers_later_is_followed_from_then_on():
    async with services("a") as a, services("b", a.node) as b:
        await a.node.wait_for(2)
        assert a.find("web") == []
        await b.register("web")
        await until(a, "web", ["b"])
        await b.node.set_tags({"zone": "x"})
        await eventually(lambda: a.find("web")[0].host.meta == {"zone": "x"})
        await b.node.leave()
        await until(a, "web", [])


async def test_existing_records_are_read_over_many_turns_and_a_find_meanwhile_gets_all(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 4)
    async with services("a") as a:
        count = 64
        for number in range(count):
            await a.register("web", id=str(number))
        late = Services(a.node)
        entering = asyncio.create_task(late.__aenter__())
        await asyncio.sleep(0)
        assert 0 < len(late._tracker.catalog.find("web")) < count
        assert late.find("web") == a.find("web")
        await (await entering).close()


@pytest.mark.parametrize("seed", range(2))
async def test_intentions_are_parsed_once_and_equal_those_of_a_new_reader(seed, monkeypatch):
    rng, parsed, parse = random.Random(seed), [], intentions._parse_intention
    monkeypatch.setattr(
        intentions, "_parse_intention", lambda *given: parsed.append(given) or parse(*given)
    )
    async with node("a") as a:
        kept = Intentions(a)
        for _ in range(150):
            key = f"intention/{rng.choice('aAb*')}/{rng.choice('cCd*')}"
            if rng.random() < 0.3:
                a.state.shared.pop(key, None)
            else:
                a.state.shared[key] = rng.choice(
                    [b'{"Action":"allow"}', b'{"Action":"deny"}', b"?"]
                )
            parsed.clear()
            found = kept.all()
            assert len(parsed) <= 1
            assert found == Intentions(a).all()
