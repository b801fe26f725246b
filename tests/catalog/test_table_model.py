"""After any changes, the catalog's indexes and caches agree with a scan of its records."""

from __future__ import annotations

import random
from types import SimpleNamespace
from typing import Any

import pytest

import gossip
from gossip.catalog import Catalog, Health, Host, Instance, Service
from gossip.catalog.records import CHECK, NODE, SERVICE, worst, write_host, write_service
from gossip.catalog.reverse_index import address_key
from gossip.catalog.table import tags_by_name
from gossip.records import Record, RecordChanged, RecordDeleted, RecordsSnapshot
from gossip.servers.http.endpoints.catalog import _all_checks

from .rows import check

NAMES = "a", "A", "b.rack", "c.Rack", "d.x.rack"
ADDRESSES = "127.0.0.1", "127.0.0.2", "::1", "0::1"
IDS = "one", "two"


def some_member(rng: random.Random) -> gossip.Member:
    return gossip.Member(
        rng.choice(NAMES),
        gossip.Address(rng.choice(ADDRESSES), 7946),
        status=rng.choice([*gossip.Status]),
        silent=rng.random() < 0.2,
        unstable=rng.random() < 0.2,
    )


def some_service(rng: random.Random, id: str) -> Service:
    return Service(
        rng.choice(["web", "Web", "db"]),
        id,
        address=rng.choice(["", *ADDRESSES]),
        tags=tuple(rng.sample("xyz", rng.randrange(3))),
        check_ids=tuple(rng.sample(IDS, rng.randrange(2))),
    )


def change(catalog: Catalog, rng: random.Random) -> None:
    owner, id, member = rng.choice(NAMES), rng.choice(IDS), some_member(rng)
    service = Record(owner, SERVICE + id, write_service(some_service(rng, id)))
    prefix = rng.choice([SERVICE, CHECK, NODE])
    match rng.randrange(16):
        case 0 | 1 | 2:
            catalog.learn(SERVICE, RecordChanged(service))
        case 3 | 4 | 5:
            catalog.learn(CHECK, check(owner, id, rng.choice([*Health]), rng.choice(["", *IDS])))
        case 6:
            catalog.learn(prefix, RecordDeleted(owner, prefix + id))
        case 7:
            catalog.learn(prefix, RecordChanged(Record(owner, prefix + id, b"invalid")))
        case 8:
            catalog.learn(SERVICE, RecordsSnapshot((service,), 1))
        case 9:
            external = write_host(Host(owner, rng.choice(ADDRESSES)))
            catalog.learn(NODE, RecordChanged(Record(owner, NODE, external)))
        case 10 | 11:
            catalog.put_member(member)
        case 12:
            catalog.learn_members(gossip.MemberSilent(member, "a"))
        case 13:
            catalog.learn_members(gossip.MembersSnapshot((member, some_member(rng))))
        case 14:
            catalog.unconfirmed ^= {owner}
        case 15 if catalog._replaced:
            catalog.remove_replaced(next(iter(catalog._replaced.values()))[0])
        case 15:
            catalog.add_replaced(Instance(some_service(rng, id), Host.of(member), ()))


def assert_addresses_are_indexed(catalog: Catalog) -> None:
    index, hosts = catalog.reverse_index(), catalog.hosts()
    for address in ADDRESSES:
        key = address_key(address)
        nodes = [each.name for each in hosts if address_key(each.address) == key]
        assert index.hosts_at(address) == nodes
        services = (each for own in catalog._services.values() for each in own.values())
        names = {each.name for each in services if address_key(each.address) == key}
        assert {*index.services_at(address)} == names
    for parent in "rack", "x.rack", "a":
        is_parent = any(each.name.lower().endswith(f".{parent}") for each in hosts)
        assert index.is_parent(parent) == is_parent


@pytest.mark.parametrize("seed", range(5))
def test_cached_answers_equal_those_that_are_computed_afresh(seed: int) -> None:
    rng, catalog = random.Random(seed), Catalog()
    kept: Any = SimpleNamespace(node_checks={})
    for _ in range(80):
        for _ in range(rng.choice([1, 1, 5])):
            change(catalog, rng)
        hosts = catalog.hosts()
        fresh: Any = SimpleNamespace(node_checks={})
        assert _all_checks(kept, catalog, hosts) == _all_checks(fresh, catalog, hosts)
        assert [*catalog.services().items()] == [*tags_by_name(catalog.all_instances()).items()]
        assert catalog.troubled_hosts() == [
            each
            for each in hosts
            if worst([*each.own_checks, *catalog.checks_on(each)]) is not Health.PASSING
        ]
        assert_addresses_are_indexed(catalog)
