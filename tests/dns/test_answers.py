"""What a client reads in the answers, with another DNS library as the client."""

from __future__ import annotations

import random
from collections.abc import Iterable

import pytest

import gossip
from gossip.servers.dns import wire
from gossip.servers.dns.answers import answer
from tests.support.dns_pool import NODES, Instance, Pool

pytest.importorskip("dns")
import dns.message
import dns.rcode
import dns.rdataclass
import dns.rrset

WEB = (
    Instance(tags=("V1", "blue.green"), port=8080, weights=(5, 1)),
    Instance("b", "127.0.0.9", tags=("v2",), status="warning", weights=(9, 2)),
    Instance("c", status="critical", tags=("v3",)),
)
POOL = Pool(
    {
        "web": WEB,
        "six": (Instance("db.Rack1", port=5432),),
        "far": (Instance("a", "db.example.com"), Instance("b", "db2.example.com.")),
        "odd": (Instance("no name.."), Instance("x" * 70)),
        "dead": (Instance(status="critical"),),
        "twice": (Instance(port=1), Instance(port=2)),
    },
    NODES | {"no name..": "127.0.0.4", "x" * 70: "127.0.0.5"},
    {"zone": "b"},
)
SERIAL = POOL.catalog.index


def ask(
    name: str,
    kind: str = "A",
    pool: Pool = POOL,
    *,
    udp: bool = True,
    edns: int = 1232,
    ready: bool = True,
) -> dns.message.Message:
    """The client checks that the answer is one to its question, and has nothing twice."""
    query = dns.message.make_query(name, kind, use_edns=0 if edns else False, payload=edns)
    packet = query.to_wire()
    question = wire.read(packet)
    assert question is not None
    sample = random.Random(1).sample
    reply = wire.pack(
        packet[:2], question, answer(question, pool.view(ready=ready)), sample, udp=udp
    )
    assert not udp or len(reply) <= (edns or 512)
    message = dns.message.from_wire(reply, one_rr_per_rrset=True)
    assert query.is_response(message)
    records = [*map(str, message.answer + message.additional)]
    assert len(set(records)) == len(records)
    return message


def texts(section: Iterable[dns.rrset.RRset]) -> set[str]:
    return {line.replace(" 0 IN ", " ") for each in section for line in str(each).splitlines()}


@pytest.mark.parametrize(
    ("name", "kind", "records", "extra"),
    [
        ("web.service.consul", "A", {"A 127.0.0.1", "A 127.0.0.9"}, set()),
        ("WEB.Service.DC1.consul", "A", {"A 127.0.0.1", "A 127.0.0.9"}, set()),
        ("v1.web.service.consul", "A", {"A 127.0.0.1"}, set()),
        ("blue.green.web.service.consul", "A", {"A 127.0.0.1"}, set()),
        ("_web._v2.service.consul", "A", {"A 127.0.0.9"}, set()),
        ("_web._tcp.service.consul", "A", {"A 127.0.0.1", "A 127.0.0.9"}, set()),
        (
            *("web.service.consul", "SRV"),
            {"SRV 1 5 8080 a.node.dc1.consul.", "SRV 1 2 80 7f000009.addr.dc1.consul."},
            {"a.node.dc1.consul. A 127.0.0.1", "7f000009.addr.dc1.consul. A 127.0.0.9"},
        ),
        (
            *("six.service.consul", "SRV", {"SRV 1 1 5432 db.Rack1.node.dc1.consul."}),
            {"db.Rack1.node.dc1.consul. AAAA ::1"},
        ),
        ("six.service.consul", "AAAA", {"AAAA ::1"}, set()),
        (
            *("far.service.consul", "SRV"),
            {"SRV 1 1 80 db.example.com.", "SRV 1 1 80 db2.example.com."},
            set(),
        ),
        (
            *("odd.service.consul", "SRV"),
            {"SRV 1 1 80 7f000004.addr.dc1.consul.", "SRV 1 1 80 7f000005.addr.dc1.consul."},
            {"7f000004.addr.dc1.consul. A 127.0.0.4", "7f000005.addr.dc1.consul. A 127.0.0.5"},
        ),
        ("twice.service.consul", "A", {"A 127.0.0.1"}, set()),
        (
            *("twice.service.consul", "SRV"),
            {"SRV 1 1 1 a.node.dc1.consul.", "SRV 1 1 2 a.node.dc1.consul."},
            {"a.node.dc1.consul. A 127.0.0.1"},
        ),
        (
            *("_six._tcp.consul", "SRV", {"SRV 1 1 5432 db.Rack1.node.dc1.consul."}),
            {"db.Rack1.node.dc1.consul. AAAA ::1"},
        ),
        (
            *("_six._tcp.dc1.consul", "SRV", {"SRV 1 1 5432 db.Rack1.node.dc1.consul."}),
            {"db.Rack1.node.dc1.consul. AAAA ::1"},
        ),
        ("web.service.dc1.dc.consul", "A", {"A 127.0.0.1", "A 127.0.0.9"}, set()),
        ("a.node.dc1.dc.consul", "A", {"A 127.0.0.1"}, set()),
        ("a.node.consul", "A", {"A 127.0.0.1"}, set()),
        ("a.node.consul", "ANY", {"A 127.0.0.1", 'TXT "zone=b"'}, set()),
        ("a.node.dc1.consul", "TXT", {'TXT "zone=b"'}, set()),
        ("db.rack1.node.consul", "AAAA", {"AAAA ::1"}, set()),
        ("7f000009.addr.dc1.consul", "A", {"A 127.0.0.9"}, set()),
        (f"{1:032x}.addr.dc1.consul", "AAAA", {"AAAA ::1"}, set()),
        (
            *("consul", "SOA"),
            {f"SOA ns.consul. hostmaster.consul. {SERIAL} 3600 600 86400 0"},
            set(),
        ),
        ("consul", "NS", {"NS ns.consul."}, {"ns.consul. A 127.0.0.1"}),
        (
            *("service.dc1.consul", "SOA"),
            {f"SOA ns.consul. hostmaster.consul. {SERIAL} 3600 600 86400 0"},
            set(),
        ),
        ("ns.consul", "A", {"A 127.0.0.1"}, set()),
        ("1.0.0.127.in-addr.arpa", "PTR", {"PTR a.node.dc1.consul."}, set()),
        ("9.0.0.127.in-addr.arpa", "PTR", {"PTR web.service.dc1.consul."}, set()),
        ("1." + "0." * 31 + "ip6.arpa", "PTR", {"PTR db.Rack1.node.dc1.consul."}, set()),
    ],
)
def test_a_name_has_these_records(name, kind, records, extra):
    message = ask(name, kind)
    assert texts(message.answer) == {f"{name}. {record}" for record in records}
    assert texts(message.additional) == extra
    assert not message.authority
    assert message.flags & dns.flags.AA


@pytest.mark.parametrize(
    ("name", "kind", "code", "zone"),
    [
        ("nobody.service.consul", "A", "NXDOMAIN", "service.consul"),
        ("dead.service.consul", "A", "NXDOMAIN", "service.consul"),  # nothing healthy
        ("v3.web.service.consul", "A", "NXDOMAIN", "service.consul"),
        ("_web._v3.service.consul", "SRV", "NXDOMAIN", "service.consul"),
        ("_web._v3.consul", "SRV", "NXDOMAIN", "consul"),
        ("_web._tcp.consul", "A", "NOERROR", "consul"),  # it has only SRV records
        ("nobody.node.consul", "A", "NXDOMAIN", "node.consul"),
        ("7f0000.addr.consul", "A", "NXDOMAIN", "addr.consul"),
        ("zz.addr.consul", "A", "NXDOMAIN", "addr.consul"),
        ("web.consul", "A", "NXDOMAIN", "consul"),
        ("web.service.dc1.ap.consul", "A", "NXDOMAIN", "consul"),
        ("web.service.x.dc1.dc.consul", "A", "NXDOMAIN", "consul"),
        # These names exist, but have no such records.
        ("web.service.consul", "AAAA", "NOERROR", "service.consul"),
        ("web.service.dc1.consul", "AAAA", "NOERROR", "service.dc1.consul"),
        ("web.service.dc1.dc.consul", "AAAA", "NOERROR", "service.dc1.dc.consul"),
        ("web.service.consul", "MX", "NOERROR", "service.consul"),
        ("a.node.consul", "AAAA", "NOERROR", "node.consul"),
        ("ns.consul", "TXT", "NOERROR", "consul"),
        ("consul", "A", "NOERROR", "consul"),
        ("service.consul", "A", "NOERROR", "service.consul"),
        ("node.dc1.consul", "A", "NOERROR", "node.dc1.consul"),
        ("dc1.consul", "A", "NOERROR", "consul"),
        ("dc1.dc.consul", "A", "NOERROR", "consul"),
    ],
)
def test_what_is_not_there_comes_with_the_start_of_its_zone(name, kind, code, zone):
    """A server that forwards only `service.consul` drops answers whose zone begins above it."""
    message = ask(name, kind)
    assert (dns.rcode.to_text(message.rcode()), message.answer) == (code, [])
    assert texts(message.authority) == {
        f"{zone}. SOA ns.consul. hostmaster.consul. {SERIAL} 3600 600 86400 0"
    }


@pytest.mark.parametrize(
    ("name", "kind", "code"),
    [
        ("example.com", "A", "REFUSED"),
        (".", "NS", "REFUSED"),
        ("9.9.9.127.in-addr.arpa", "PTR", "REFUSED"),
        ("x.in-addr.arpa", "PTR", "REFUSED"),
        ("web.service.dc2.consul", "A", "SERVFAIL"),
        ("web.service.dc2.dc.consul", "A", "SERVFAIL"),
        ("_web._tcp.dc2.consul", "SRV", "SERVFAIL"),
        ("consul", "AXFR", "NOTIMP"),
        ("consul", "IXFR", "NOTIMP"),
    ],
)
def test_what_this_agent_cannot_know_is_no_unknown_name(name, kind, code):
    message = ask(name, kind)
    assert (dns.rcode.to_text(message.rcode()), message.answer) == (code, [])
    assert not message.authority
    assert not message.flags & dns.flags.AA


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("web.service.consul.consul", "A"),
        ("web.service.consul.consul", "SRV"),
        ("_web._tcp.consul.consul", "SRV"),
        ("a.node.consul.consul", "AAAA"),
    ],
)
def test_a_name_that_the_search_domain_has_doubled_does_not_exist(name, kind):
    """After SERVFAIL, musl would not ask for the real name."""
    assert ask(name, kind).rcode() == dns.rcode.NXDOMAIN


def test_an_agent_that_has_not_joined_says_so_instead_of_nobody():
    for name in ("web.service.consul", "nobody.service.consul", "a.node.consul"):
        assert ask(name, ready=False).rcode() == dns.rcode.SERVFAIL


@pytest.mark.parametrize("kind", ["A", "AAAA", "CNAME", "ANY", "TXT"])
def test_a_service_at_a_host_name_is_one_alias_whatever_is_asked(kind):
    (record,) = texts(ask("far.service.consul", kind).answer)
    assert record.startswith("far.service.consul. CNAME db")


def test_the_name_of_the_datacentre_is_found_in_any_case():
    question = wire.read(dns.message.make_query("a.node.dc1.consul", "A").to_wire())
    assert question is not None
    assert answer(question, POOL.view()._replace(datacenter="DC1")).found


@pytest.mark.slow
def test_as_many_instances_as_fit_in_random_order():
    nodes = {f"n{n}": f"127.0.{n // 250}.{n % 250}" for n in range(250, 850)}
    pool = Pool({"big": [Instance(name) for name in nodes]}, nodes)

    def count(kind, **how):
        return len(texts(ask("big.service.consul", kind, pool, **how).answer))

    assert count("A", edns=0) == count("SRV", edns=0) == 3
    assert count("A", edns=512) == (512 - 12 - 24 - 11) // 16
    assert 20 < count("SRV", edns=1232) < 30
    assert count("A", edns=12_000) == 600, "as many as the client takes"
    assert count("SRV", edns=65_535) == count("SRV", udp=False) == 600
    assert len(ask("big.service.consul", "SRV", pool, udp=False).additional) == 600
    for size in range(512, 600, 7):  # none is too long
        assert count("SRV", edns=size) in (7, 8, 9)
    message = ask("big.service.consul", pool=pool, edns=0)
    assert not message.flags & dns.flags.TC  # any three will do
    first = {f"big.service.consul. A 127.0.1.{n}" for n in range(3)}
    assert texts(message.answer) != first


def test_an_answer_into_which_no_record_fits_is_marked_as_cut():
    tag, address = (".".join([letter * 54] * 4) for letter in "ta")
    pool = Pool({"far": [Instance(address=f"{address}.{'z' * 30}", tags=(tag,))]})
    message = ask(f"{tag}.far.service.consul", "SRV", pool, edns=0)
    assert (bool(message.flags & dns.flags.TC), message.answer) == (True, []), "ask again by TCP"
    message = ask(f"{tag}.far.service.consul", "SRV", pool, udp=False)
    assert (bool(message.flags & dns.flags.TC), len(message.answer)) == (False, 1)


def test_text_of_a_node_is_in_the_form_of_rfc_1464_unless_it_has_its_own():
    tags = {"a=b": "c=`d`", "RFC1035-spf": "v=spf1 -all"}
    assert texts(ask("a.node.consul", "TXT", Pool(tags=tags)).answer) == {
        'a.node.consul. TXT "a`=b=c=``d``"',
        'a.node.consul. TXT "v=spf1 -all"',
    }


def test_half_of_what_a_node_says_about_itself_is_no_answer():
    meta = {f"key{n}": "v" * 300 for n in range(9)}
    pool = Pool(tags=meta)
    assert ask("a.node.consul", "TXT", pool).flags & dns.flags.TC
    records = ask("a.node.consul", "TXT", pool, udp=False).answer
    assert {b"".join(each[0].strings).decode() for each in records} == {
        f"{key}={value}" for key, value in meta.items()
    }


def test_a_node_without_an_agent_can_be_at_a_host_name():
    pool = Pool()
    pool._learn("rds", "node/", b'{"Address":"db.example.com"}')
    pool.register("db", [Instance("rds", port=5432)])
    for name in ("db.service.consul", "rds.node.consul"):
        assert texts(ask(name, pool=pool).answer) == {f"{name}. CNAME db.example.com."}
    found = texts(ask("db.service.consul", "SRV", pool).answer)
    assert found == {"db.service.consul. SRV 1 1 5432 db.example.com."}


def test_a_silent_node_is_left_out_while_another_one_is_left() -> None:
    pool = Pool({"web": WEB})
    member = gossip.Member("a", gossip.Address("127.0.0.1", 7946), silent=True)
    pool.catalog.learn_members(gossip.MemberSilent(member, "b"))
    for name, address in (("web", "127.0.0.9"), ("v1.web", "127.0.0.1")):
        found = ask(f"{name}.service.consul", pool=pool).answer
        assert [record.address for each in found for record in each] == [address]


ALIASES = Pool(
    {
        "web": WEB,
        "shop": (Instance(address="Web.service.CONSUL."),),
        "outlet": (Instance(address="shop.service.consul"),),
        "loop": (Instance(address="loop.service.consul"),),
        "lost": (Instance(address="none.service.consul"),),
    }
)


def test_an_alias_in_the_zone_is_followed_and_comes_before_its_addresses() -> None:
    first, second, *addresses = ask("outlet.service.consul", pool=ALIASES).answer
    assert texts([first]) == {"outlet.service.consul. CNAME shop.service.consul."}
    assert texts([second]) == {"shop.service.consul. CNAME Web.service.CONSUL."}
    assert texts(addresses) == {f"Web.service.CONSUL. A 127.0.0.{last}" for last in (1, 9)}


@pytest.mark.parametrize(("name", "kind"), [("loop", "A"), ("lost", "A"), ("shop", "CNAME")])
def test_an_alias_that_leads_to_no_address_comes_alone(name, kind) -> None:
    [record] = ask(f"{name}.service.consul", kind, ALIASES).answer
    assert record.rdtype.name == "CNAME"


@pytest.mark.parametrize(
    "name", ["_tcp.service", "_v1.service.dc1", "_tcp", "green.web.service", "rack1.node"]
)
def test_a_name_with_names_below_it_exists(name) -> None:
    for kind in ("A", "SRV"):
        reply = ask(f"{name}.consul", kind)
        assert (reply.rcode(), reply.answer, len(reply.authority)) == (dns.rcode.NOERROR, [], 1)
