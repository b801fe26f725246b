"""What a PTR query costs, and which addresses it finds."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

import gossip
from gossip.servers.dns import wire
from gossip.servers.dns.answers import answer
from tests.support.call_counts import python_calls
from tests.support.dns_pool import Instance, Pool

pytest.importorskip("dns")
import dns.message


def names_at(pool, address):
    packet = dns.message.make_query(ip_address(address).reverse_pointer, "PTR").to_wire()
    question = wire.read(packet)
    found = answer(question, pool.view())
    reply = wire.pack(packet[:2], question, found, lambda items, count: items[:count], udp=False)
    records = dns.message.from_wire(reply, one_rr_per_rrset=True).answer
    return sorted(str(each[0]).removesuffix(".dc1.consul.") for each in records)


@pytest.mark.parametrize("form", ["127.1.0.{}", "fd00::{}"])
def test_a_reverse_lookup_parses_and_builds_only_what_matches(form):
    pool = Pool({f"s{number}": [Instance("a", form.format(number))] for number in range(200)})
    with python_calls() as called:
        assert names_at(pool, form.format(7)) == ["s7.service"]
    assert called.count("Catalog.instance") == 1
    assert called.count("_address") <= 2


@pytest.mark.parametrize("form", ["127.1.0.{}", "fd00::{}"])
def test_only_the_first_reverse_lookup_reads_all_addresses(form):
    nodes = {f"n{number}": form.format(100 + number) for number in range(100)}
    pool = Pool(
        {f"s{number}": [Instance("n0", form.format(number))] for number in range(99)}, nodes
    )
    assert names_at(pool, form.format(107)) == ["n7.node"]
    pool.register("new", [Instance("n0", form.format(99))])
    with python_calls() as called:
        assert names_at(pool, form.format(99)) == ["new.service"]
    assert called.count("address_key") < 10
    assert "Catalog.hosts" not in called


def test_the_reverse_index_follows_nodes_and_keeps_nothing_of_those_that_are_gone():
    pool = Pool(nodes={})
    index = pool.catalog.reverse_index()
    for name, host in ("a.Rack1.eu", "127.0.0.1"), ("b.eu", "127.0.0.2"), ("b.eu", "127.0.0.1"):
        pool.catalog.put_member(gossip.Member(name, gossip.Address(host, 7946)))
    pool.register("web", [Instance("b.eu", "127.1.0.1")])
    pool.register("web", [Instance("b.eu", "127.1.0.2")])
    assert (index.hosts_at("127.0.0.1"), index.hosts_at("127.0.0.2")) == (
        ["a.Rack1.eu", "b.eu"],
        [],
    )
    assert [*filter(index.is_parent, ["eu", "rack1.eu", "rack1", "b.eu"])] == ["eu", "rack1.eu"]
    pool.catalog.forget("b.eu")
    pool.catalog.learn_members(gossip.MembersSnapshot(()))
    assert not any(vars(index).values())


@pytest.mark.parametrize(
    ("registered", "asked", "is_found"),
    [
        ("FD00:0:0::0A", "fd00::a", True),
        ("fd00::a%lo", "fd00::a", True),
        ("::ffff:127.9.9.9", "::ffff:7f09:909", True),
        ("::ffff:127.9.9.9", "127.9.9.9", False),
        ("127.9.9.09", "127.9.9.9", False),
        ("fd00::a%", "fd00::a", False),
        ("fd00::a:", "fd00::a", False),
        ("fd00::a\0", "fd00::a", False),
        ("db.example.com:80", "fd00::a", False),
    ],
)
def test_a_reverse_lookup_finds_each_valid_spelling(registered, asked, is_found):
    pool = Pool({"web": [Instance("a", registered)]})
    assert names_at(pool, asked) == ["web.service"] * is_found


def test_a_reverse_lookup_prefers_a_node_and_follows_a_moved_instance():
    pool = Pool({"web": [Instance("a", "127.0.0.2"), Instance("a", "127.1.0.1")]})
    pool.register("db", [Instance("a", "127.1.0.1", status="critical")])
    pool.register("early", [Instance("unknown", "127.1.0.1")])
    assert names_at(pool, "127.0.0.2") == ["b.node"]
    assert names_at(pool, "127.1.0.1") == ["db.service", "web.service"]
    pool.register("db", [Instance("a", "127.1.0.2")])
    assert names_at(pool, "127.1.0.1") == ["web.service"]
    assert names_at(pool, "127.1.0.2") == ["db.service"]


def test_a_reverse_lookup_finds_a_replaced_worker_whose_node_has_left():
    pool = Pool({"web": [Instance("b")]})
    pool.catalog.add_replaced(*pool.catalog.find("web"))
    pool.catalog.forget("b")
    pool.catalog.put_member(
        gossip.Member("b", gossip.Address("127.0.0.2", 7946), status=gossip.Status.LEFT)
    )
    assert names_at(pool, "127.0.0.2") == ["web.service"]
