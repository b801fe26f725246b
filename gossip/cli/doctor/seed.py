"""`gossip doctor --seed`: tests whether a local node could join a seed, without joining."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence

from gossip._admin.doctor import Finding, nft_accept_rule
from gossip._admin.mtu_probe import MtuProbe
from gossip._runtime.remote import remote_probe
from gossip.members import Address

PACKET_SIZE = 1400


CODES = ("tcp-out", "no-node", "label", "key", "udp-out", "mtu")
"""The checks in the order in which they run. The first failure skips the rest."""


class NoNode(str):
    """The result of a TCP ping that another kind of server has answered."""

    __slots__ = ()


def checks_run(found: Sequence[Finding]) -> dict[str, bool]:
    """Returns, for each check, whether it ran."""
    last = CODES.index(found[0].code) if found else len(CODES)
    return {code: index <= last for index, code in enumerate(CODES)}


async def examine(
    address: Address, keys: Sequence[bytes], label: str, *, joins: bool = True
) -> list[Finding]:
    """Tests the network path to the node at `address`, and returns the findings.

    joins: whether the caller wants to join that node. This matters only if that node sends its
    packets over TCP. Lost UDP packets are then reported only if `joins` is True and this process
    does not have GOSSIP_TRANSPORT=tcp.
    """
    response, unlabeled, size = await tcp_ping(address, keys, label), "", 0
    if response == "ack":
        with MtuProbe(keys, label) as pings:
            size = await pings.largest_size(address, PACKET_SIZE)
        if size < PACKET_SIZE and await remote_probe.sends_tcp_packets(address, keys, label):
            if not joins or os.environ.get("GOSSIP_TRANSPORT", "").strip() == "tcp":
                return []
            if size == 0:
                text = f"UDP to {address} is lost, and that node sends its packets over TCP"
                return [Finding("udp-out", f"{text}: set GOSSIP_TRANSPORT=tcp here, too")]
    elif label and response == "closed":
        unlabeled = await tcp_ping(address, keys, "")
    return list(interpret(address, response, size, unlabeled, key=bool(keys), label=label))


def interpret(
    address: Address, response: str, size: int, unlabeled: str, *, key: bool, label: str
) -> Iterator[Finding]:
    """Yields the finding for the probe results, if any. response: the result of a TCP ping. size:
    the largest UDP ping that was acknowledged. unlabeled: the result of a TCP ping without the
    label."""
    if "crypt" in response:
        remedy = (
            ("give the key of that pool with --key-file")
            if key
            else ("it needs a key: give --key-file")
        )
        yield Finding("key", f"{response}; {remedy}")
    elif response == "closed":
        text = "it closes the connection without an answer: "
        if unlabeled and unlabeled != "closed":
            text += "it has no label; leave out --label"
        elif label:
            text += "it has another label, or is not a gossip node"
        else:
            text += "it may have a label, so give --label; or it is not a gossip node"
        yield Finding("label", text)
    elif isinstance(response, NoNode):
        yield Finding("no-node", f"{response}; a seed is the address of a gossip node")
    elif isinstance(response, remote_probe.NoResponse):
        causes = "it hangs, is out of file descriptors, or is not a gossip node"
        yield Finding("no-node", f"{response}: {causes}")
    elif response != "ack":
        line = "" if response == "refused" else nft_accept_rule("tcp", address)
        yield Finding("tcp-out", f"TCP from here to {address}: {response}", address.host, line)
    elif size == 0:
        text = f"UDP from here to {address} is lost, or its answers are; TCP works"
        yield Finding("udp-out", text, address.host, nft_accept_rule("udp", address))
    elif size < PACKET_SIZE:
        text = f"packets of more than {size} bytes are lost; set udp_buffer_size={size} everywhere"
        yield Finding("mtu", text, level="WARN")


async def tcp_ping(address: Address, keys: Sequence[bytes], label: str) -> str:
    """Returns `ack`, `closed` (without a response), `refused`, or another error text."""
    ping = {"SeqNo": 1, "Node": b""}
    error, response = await remote_probe.request(address, keys, label, "ping", ping)
    if error or response.get("type_name") == "ackResp":
        return error or "ack"
    reason = remote_probe.error_in(response)
    return reason if "crypt" in reason else NoNode(f"something else answers there: {reason}")
