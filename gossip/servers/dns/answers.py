"""Answers questions from the catalogue. Pure: random choice and order of records come later, when
they are packed.

    [tag.]NAME.service[.DC].consul   _NAME._tag[.service][.DC].consul   A AAAA SRV
    NODE.node[.DC].consul                                               A AAAA TXT
    HEX.addr[.DC].consul                                                A AAAA
    consul   service[.DC].consul   ...                                  SOA NS
    ns.consul                                                           A AAAA
    4.3.2.1.in-addr.arpa   ....ip6.arpa                                 PTR

`.DC` can also be written `.DC.dc`. `.service` may be left out only if SRV is asked for.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import lru_cache
from ipaddress import ip_address
from typing import NamedTuple

from gossip.catalog import Catalog, Health, Instance
from gossip.catalog.records import unless_alone
from gossip.catalog.table import ANYTHING, Topic, of_node, of_service
from gossip.servers.dns import wire
from gossip.servers.dns.wire import ASKED, Answer, Code, Found, Question, Type

ZONE = "consul"

_SERVER, _MAIL = map(wire.name, (f"ns.{ZONE}", f"hostmaster.{ZONE}"))


class View(NamedTuple):
    """The data from which questions are answered.

    catalog: services and nodes. ready: whether this agent has heard from its pool. datacenter: the
    name of the pool. server: the IP address of this DNS server.
    """

    catalog: Catalog
    ready: bool = True
    datacenter: str = "dc1"
    server: str = "127.0.0.1"


class Known(NamedTuple):
    """An answer, and what it was made of: a topic of a view, at this index."""

    question: Question
    answer: Answer
    view: View
    topic: Topic
    at: int

    def holds(self, view: View) -> bool:
        """Whether this is still the answer."""
        return view is self.view and view.catalog.index_of(self.topic) == self.at


def answer(question: Question, view: View) -> Answer:
    """What the catalogue says. A name that only has records of other types is not unknown."""
    if question.problem:
        return Answer(question.problem)
    if question.name[-1:] == ("arpa",):
        return _of_reverse(question, view)
    if question.name[-1:] != (ZONE,):
        return Answer(Code.REFUSED)
    if not view.ready:
        return Answer(Code.FAILED)  # "there is none" would make clients drop every instance
    here = view.datacenter.lower()
    labels, kind, datacenter = _parts(question)
    if datacenter not in ("", here):
        return Answer(Code.FAILED)  # nothing is known here of other pools
    known = None
    if not labels:
        known = _of_zone(question.type, view)
    elif kind:
        known = _OF_KIND[kind](labels, question.type, view)
    elif labels == ("ns",):
        known = _all(_addresses([view.server], question.type))  # this agent
    elif labels in ((here,), ("dc",), (here, "dc")):
        known = _all(())  # there are names below it
    if known is None:
        known = Answer(Code.NO_SUCH_NAME)
    if known.found:
        return known
    # Some servers forward only `service.consul`, and take no SOA record from above it.
    zone = wire.name(".".join(question.name[len(labels) :]))
    return known._replace(authority=_start(zone, view))


def topic_of(question: Question, known: Answer) -> Topic:
    """The part of the catalogue that must change before an answer does. "There is none" has the
    index of the whole catalogue in its SOA record."""
    labels, kind, _ = _parts(question)
    if not (known.found and labels and question.name[-1:] == (ZONE,)):
        return ANYTHING
    if kind == "service":
        return of_service(_service_in(labels)[0])
    return of_node(".".join(labels)) if kind == "node" else ANYTHING


def datacenter_in(question: Question) -> str:
    """The datacentre that a name gives, in small letters; empty if it gives none."""
    return _parts(question)[2] if question.name[-1:] == (ZONE,) else ""


def _parts(question: Question) -> tuple[Sequence[str], str, str]:
    """What is asked for, its kind, and the datacentre. Without a kind all labels are the first."""
    labels = question.name[:-1]
    for at in reversed(range(len(labels))):
        is_kind = labels[at] in _OF_KIND
        if is_kind or (question.type == Type.SRV and labels[at][0] == "_"):
            behind = labels[at + 1 :]
            if behind[1:] not in ((), ("dc",)):
                break
            asked = labels[: at if is_kind else at + 1]
            return asked, labels[at] if is_kind else "service", "".join(behind[:1])
    return labels, "", ""


def _of_zone(kind: int, view: View) -> Answer:
    if kind == Type.SOA:
        return _all([Found(_start(ASKED, view))])
    if kind == Type.NS:
        return _all([_pointing(Type.NS, _SERVER, _SERVER, view.server)])
    return _all(())


def _start(owner: bytes, view: View) -> bytes:
    """The SOA record, which also comes with every "there is none"."""
    return wire.record(owner, Type.SOA, wire.soa(_SERVER, _MAIL, view.catalog.index))


def _service_in(labels: Sequence[str]) -> tuple[str, str]:
    """The name of a service, and the tag that is asked for."""
    *tags, name = labels
    if len(labels) == 2 and name[:1] == tags[0][:1] == "_":  # as RFC 2782 has it
        name, tags = tags[0][1:], [name[1:]] if name != "_tcp" else []
    return name, ".".join(tags)


def _of_service(labels: Sequence[str], kind: int, view: View) -> Answer | None:
    name, tag = _service_in(labels)
    known = view.catalog.instances(of_service(name))
    tagged = [each for each in known if not tag or tag in map(str.lower, each.tags)]
    usable = Health.PASSING, Health.WARNING
    instances = [each for each in unless_alone(tagged, *usable) if each.status in usable]
    if not instances:
        return None
    if kind == Type.SRV:
        return _all(_places(instances, view.datacenter))
    return _at([each.address for each in instances], kind)


def _at(addresses: Sequence[str], kind: int) -> Answer:
    """IP addresses; if there are only names of hosts, one of these."""
    if any(map(_address, addresses)):
        return _all(_addresses(addresses, kind))
    names = filter(None, map(_host, addresses))
    aliases = (Found(wire.record(ASKED, Type.CNAME, each)) for each in names)
    return _all(aliases)._replace(most=1)  # a name can be an alias only once


def _places(instances: Iterable[Instance], datacenter: str) -> Iterator[Found]:
    """The SRV records of instances, each with the address behind its name."""
    for each in instances:
        known = _address(each.address)
        of_node = known and not each.service.address
        target = _host(f"{each.node}.node.{datacenter}.{ZONE}") if of_node else b""
        if not target and known:
            target = _host(f"{known[1].hex()}.addr.{datacenter}.{ZONE}")
        if target := target or _host(each.address):
            weight = each.service.weights[each.status is Health.WARNING]
            yield _pointing(Type.SRV, wire.srv(weight, each.port, target), target, each.address)


def _pointing(kind: Type, data: bytes, target: bytes, address: str) -> Found:
    """A record whose data end with a name, and the address behind that."""
    known = _address(address)
    return Found(wire.record(ASKED, kind, data), target, wire.record(b"", *known) if known else b"")


def _of_node(labels: Sequence[str], kind: int, view: View) -> Answer | None:
    host = view.catalog.host(".".join(labels))
    if host is None:
        return None
    texts = map(_text, host.meta, host.meta.values()) if kind in (Type.TXT, Type.ANY) else ()
    found = [Found(wire.record(ASKED, Type.TXT, wire.txt(each))) for each in texts]
    if kind == Type.TXT:
        return _all(found)._replace(whole=True)
    at = _at([host.address], kind)
    return _all((*at.found, *found))


def _text(key: str, value: str) -> str:
    """A tag in the form of RFC 1464, which quotes with backquotes. If its name begins with
    `rfc1035-`, the text is its value alone, for readers that expect another form."""
    if key.lower().startswith("rfc1035-"):
        return value
    key = key.replace("`", "``").replace("=", "`=")
    return f"{key}={value.replace('`', '``')}"


def _of_address(labels: Sequence[str], kind: int, view: View) -> Answer | None:
    """`7f000001.addr` is 127.0.0.1, for services with an address of their own."""
    try:
        address = ip_address(bytes.fromhex("".join(labels)))
    except ValueError:
        return None
    return _all(_addresses([str(address)], kind))


_OF_KIND: Mapping[str, Callable[[Sequence[str], int, View], Answer | None]] = {
    "service": _of_service,
    "node": _of_node,
    "addr": _of_address,
}


def _of_reverse(question: Question, view: View) -> Answer:
    """The names of the nodes with an address, or else of the services. Other names there are known
    to other servers."""
    *digits, kind, _ = ("", *question.name)
    digits = digits[:0:-1]
    text = ".".join(digits)
    if kind == "ip6":
        text = ":".join("".join(digits[at : at + 4]) for at in range(0, len(digits), 4))
    known = _address(text) if kind in ("in-addr", "ip6") else None
    if not known:
        return Answer(Code.REFUSED)
    catalog = view.catalog
    names = [f"{each.name}.node" for each in catalog.hosts() if _address(each.address) == known]
    if not names:
        places = ((name, each) for name in catalog.services() for each in catalog.find(name))
        names = [f"{name}.service" for name, each in places if _address(each.address) == known]
    found = filter(None, (_host(f"{name}.{view.datacenter}.{ZONE}") for name in names))
    answer = _all(Found(wire.record(ASKED, Type.PTR, name)) for name in found)
    if not answer.found:
        return Answer(Code.REFUSED)
    return answer if question.type in (Type.PTR, Type.ANY) else _all(())


def _all(found: Iterable[Found]) -> Answer:
    """Each record once: instances of a service can share an address."""
    return Answer(Code.DONE, tuple(dict.fromkeys(found)))


def _addresses(texts: Iterable[str], kind: int) -> Iterator[Found]:
    for known in filter(None, map(_address, texts)):
        if kind in (known[0], Type.ANY):
            yield Found(wire.record(ASKED, *known))


@lru_cache(4096)
def _address(text: str) -> tuple[Type, bytes] | None:
    """The type and the data of its record; None if it is no IP address."""
    try:
        address = ip_address(text)
    except ValueError:
        return None
    return Type.A if address.version == 4 else Type.AAAA, address.packed


@lru_cache(4096)
def _host(text: str) -> bytes:
    """The name as packets have it; empty if no name can be like this."""
    try:
        return wire.name(text.removesuffix("."))
    except ValueError:
        return b""
