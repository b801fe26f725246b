"""`gossip doctor --seed`: whether a node here could join there. Nothing joins."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from gossip._io.reporting import outside
from gossip.desk.findings import Finding, opened
from gossip.desk.pings import Pings
from gossip.members import Address

PACKET_SIZE = 1400
NO_NODE = "something else answers there"


CODES = ("tcp-out", "no-node", "label", "key", "udp-out", "mtu")
"""In the order in which they are tried: after the first fault nothing is known of the others."""


def looked_at(found: Sequence[Finding]) -> dict[str, bool]:
    """Which codes were looked at."""
    last = CODES.index(found[0].code) if found else len(CODES)
    return {code: place <= last for place, code in enumerate(CODES)}


async def examine(address: Address, keys: Sequence[bytes], label: str) -> list[Finding]:
    answer, bare, size = await tcp_ping(address, keys, label), "", 0
    if answer == "ack":
        with Pings(keys, label) as pings:
            size = await pings.largest(address, PACKET_SIZE)
    elif label and answer == "closed":
        bare = await tcp_ping(address, keys, "")
    return list(judge(address, answer, size, bare, key=bool(keys), label=label))


def judge(
    address: Address, answer: str, size: int, bare: str, *, key: bool, label: str
) -> Iterator[Finding]:
    """What is wrong. answer: to a ping over TCP; size: of the largest ping that came back over UDP;
    bare: the answer without the label."""
    if "crypt" in answer:
        remedy = (
            ("give the key of that pool with --key-file")
            if key
            else ("it needs a key: give --key-file")
        )
        yield Finding("key", f"{answer}; {remedy}")
    elif answer == "closed":
        text = "it closes the connection without an answer: "
        if bare and bare != "closed":
            text += "it has no label; leave out --label"
        elif label:
            text += "it has another label, or is not a gossip node"
        else:
            text += "it may have a label, so give --label; or it is not a gossip node"
        yield Finding("label", text)
    elif answer.startswith(NO_NODE):
        yield Finding("no-node", f"{answer}; a seed is the address of a gossip node")
    elif answer == outside.SILENT:
        yield Finding("no-node", f"{answer}: it hangs, or is not a gossip node")
    elif answer != "ack":
        line = "" if answer == "refused" else opened("tcp", address)
        yield Finding("tcp-out", f"TCP from here to {address}: {answer}", address.host, line)
    elif size == 0:
        text = f"UDP from here to {address} is lost, or its answers are; TCP works"
        yield Finding("udp-out", text, address.host, opened("udp", address))
    elif size < PACKET_SIZE:
        text = f"packets of more than {size} bytes are lost; set udp_buffer_size={size} everywhere"
        yield Finding("mtu", text, level="WARN")


async def tcp_ping(address: Address, keys: Sequence[bytes], label: str) -> str:
    """`ack`, `closed` for an end without a word, `refused`, or what else came of it."""
    ping = {"SeqNo": 1, "Node": b""}
    fault, answer = await outside.ask(address, keys, label, "ping", ping)
    if fault or answer.get("type_name") == "ackResp":
        return fault or "ack"
    said = outside.refusal(answer)
    return said if "crypt" in said else f"{NO_NODE}: {said}"
