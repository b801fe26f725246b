"""Sends a DNS query to both pools, and compares the answers."""

import dns.asyncquery
import dns.flags
import dns.message
import dns.rcode

from tests.interop.engine.pool import WITHIN

from .accepted import Accepted
from .responses import describe_difference
from .steps import EXTERNAL_HOST, NODE_HOST

UDP_RECORDS = 3
OTHER_FAMILY = {"A": "AAAA", "AAAA": "A"}


async def dns_difference(read, our_pool, consul_pool, options):
    """Says how the answers differ. Returns "" if they do not, or only in an accepted way."""
    _, name, kind, transport = read.path.split()
    accepted = options.accepted

    async def ask(pool, transport, kind=kind):
        return await _resolve(pool.agents[read.agent], name, kind, transport, accepted)

    ours = await ask(our_pool, transport)
    consuls = await ask(consul_pool, transport)
    text = describe_difference(ours, consuls)
    records = set(ours["answer"])
    includes_consuls = records >= set(consuls["answer"])
    if kind == "PTR" and Accepted.DNS_PTR in accepted:
        return "" if includes_consuls and bool(records) == bool(consuls["answer"]) else text
    if not text or ours["code"] != consuls["code"]:
        return text
    has_more = includes_consuls and ours["answer"] != consuls["answer"]
    if has_more and Accepted.DNS_WEIGHTS in accepted and _targets(ours) == _targets(consuls):
        return ""
    lacks_cname = kind in OTHER_FAMILY and not records and _has_cname(consuls["answer"])
    if lacks_cname and Accepted.DNS_CNAME in accepted:
        other = (await ask(our_pool, transport, OTHER_FAMILY[kind]))["answer"]
        return "" if other and not _has_cname(other) else text
    if Accepted.DNS_SAMPLE not in accepted:
        return text
    possible = {line for _ in range(4) for line in (await ask(consul_pool, "tcp"))["answer"]}
    if not records or not records <= possible:
        return text
    if _has_cname(possible):
        return ""
    is_sample = transport == "udp" and len(possible) > len(records) == UDP_RECORDS
    return "" if is_sample and ours["truncated"] == options.truncate else text


def _has_cname(lines):
    return any(" cname " in line for line in lines)


def _targets(response):
    """Returns the last two words of each record: for SRV, its port and its target."""
    return {tuple(line.split()[-2:]) for line in response["answer"]}


async def _resolve(agent, name, kind, transport, accepted):
    query = dns.message.make_query(name, kind)
    if transport == "edns":
        query.use_edns(payload=4096)
    send = dns.asyncquery.tcp if transport == "tcp" else dns.asyncquery.udp
    response = await send(query, agent.host, WITHIN, agent.dns_port)
    additional = _lines(response.additional)
    if Accepted.DNS_ADDITIONAL in accepted:
        hosts = EXTERNAL_HOST, NODE_HOST
        additional = [x for x in additional if " txt " not in x and not x.startswith(hosts)]
    return {
        "code": dns.rcode.to_text(response.rcode()),
        "answer": _lines(response.answer),
        "additional": additional,
        "truncated": bool(response.flags & dns.flags.TC),
    }


def _lines(section):
    return sorted({line for records in section for line in records.to_text().lower().splitlines()})
