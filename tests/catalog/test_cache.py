"""What `find` keeps is what it would find now, whatever has changed."""

from __future__ import annotations

import asyncio
import random
import threading
from itertools import product

import pytest

import gossip
from gossip.catalog import TTL, Health, Instance, Service, Services, blocking, deferred_failures
from gossip.catalog.external_nodes import external_key
from gossip.catalog.records import NODE, SERVICE, Host, write_host, write_service
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.nodes import SLOW_ENOUGH, blocking_node

STEPS = 400
NAMES, TAGS = ("web", "db"), ("v1", "v2")
QUESTIONS = list(product((*NAMES, "WEB", "nobody"), (None, *TAGS), (False, True)))


def anew(services: Services, name: str, tag: str | None, passing: bool) -> list[Instance]:
    catalog = services.look()
    catalog._topic_cache.clear()
    catalog._instance_cache.clear()
    return catalog.find(name, tag=tag, passing=passing)


async def something_happens(services: Services, rng: random.Random) -> None:
    own, shared = list(services.own), services.node.state.shared
    match rng.randrange(11):
        case 0 | 1:
            check = rng.choice([(), TTL(3600)])
            tags = rng.sample(TAGS, rng.randrange(3))
            id = str(rng.randrange(4))
            await services.register(rng.choice(NAMES), id=id, tags=tags, check=check)
        case 2 if own:
            await services.deregister(rng.choice(own))
        case 3 | 4:
            for id, check in services.own_checks.items():
                if check.type == TTL.type:
                    services.report(id, rng.choice(list(Health)))
        case 5:
            service_id = rng.choice(["", *own])
            await services.maintain(service_id, enable=rng.random() < 0.3)
        case 6:
            shared[external_key("b", NODE)] = write_host(Host("b", "127.0.0.2"))
            name = rng.choice(NAMES)
            shared[external_key("b", SERVICE, "1")] = write_service(Service(name, "1"))
        case 7:
            shared.clear()
        case 8:
            shared["unrelated"] = rng.randbytes(4)
        case _:
            services._tracker.failures.handle_event(services.look(), something_of_a_member(rng))


def something_of_a_member(rng: random.Random) -> gossip.Event:
    name, port = rng.choice("ab"), rng.randrange(1, 3)
    member = gossip.Member(name, gossip.Address("127.0.0.1", port), tags={"n": str(port)})
    failed = gossip.Member(name, member.address, status=gossip.Status.FAILED)
    return rng.choice(
        [
            gossip.MemberJoined(member),
            gossip.MemberUpdated(member),
            gossip.MemberFailed(failed, "c", 0, 0.0),
            gossip.MemberFailed(failed, "c", 0, 0.0, "crashed"),  # believed later
            gossip.IsolationEnded(7.0),  # now
            gossip.MemberLeft(member),
        ]
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
async def test_what_is_kept_is_what_would_be_found_now(seed: int, monkeypatch) -> None:
    monkeypatch.setattr(deferred_failures, "REJOIN_SECONDS", 0.0)
    rng, seen = random.Random(seed), set()
    async with node("a") as own, Services(own, grace=3600) as services:
        for _ in range(STEPS):
            await something_happens(services, rng)
            for name, tag, passing in rng.sample(QUESTIONS, 12):
                found = services.find(name, tag=tag, passing=passing)
                assert found == anew(services, name, tag, passing)
                again = services.find(name, tag=tag, passing=passing)
                assert list(map(id, again)) == list(map(id, found))  # it was kept
                seen.add(str(found))
                again.clear()  # the list is the caller's
            await asyncio.sleep(0)
    assert len(seen) > 50
    with pytest.raises(gossip.ClosedError):
        services.find("web")


def test_other_threads_find_what_is_kept_while_the_loop_stands_still() -> None:
    with blocking_node("a", state=True, **SLOW_ENOUGH) as a, blocking.Services(a) as services:
        services.register("web", port=80)
        [before] = services.find("web", passing=True)
        stands, found = threading.Event(), threading.Event()
        ended: list[bool] = []

        def stand() -> None:
            stands.set()
            ended.append(found.wait(SECONDS_MAX))

        other = threading.Thread(target=services._adapter.call, args=(stand,))
        other.start()
        assert stands.wait(SECONDS_MAX)
        assert services.find("web", passing=True)[0] is before
        found.set()
        other.join()
        assert ended == [True]
        services.register("web", port=81)
        assert [each.port for each in services.find("web", passing=True)] == [81]
    with pytest.raises(gossip.ClosedError):
        services.find("web", passing=True)
