"""The key of a rate limit for a client that is known only by its address."""

from __future__ import annotations

from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, IPv6Network

# Behind a dual-stack socket or a NAT64 gateway, all IPv4 clients are in one of these networks.
_IPV4_NETWORKS = IPv6Network("::ffff:0:0/96"), IPv6Network("64:ff9b::/96")
# In these networks, one /64 usually has many machines.
_PRIVATE_NETWORKS = IPv6Network("fc00::/7"), IPv6Network("fe80::/10")


def address_key(address: str, ipv6_prefix: int | None) -> str:
    """Returns one key for all IPv6 addresses that share their first `ipv6_prefix` bits. None stands
    for 64, and for 128 in a private network."""
    if ipv6_prefix != 128 and ":" in address:
        with suppress(ValueError):  # a proxy can report any text
            ip = IPv6Address(address)
            if any(ip in network for network in _IPV4_NETWORKS):
                address = str(IPv4Address(ip.packed[12:]))
            elif ipv6_prefix or not any(ip in network for network in _PRIVATE_NETWORKS):
                bits = ipv6_prefix or 64
                address = f"{int(ip) >> (128 - bits):x}/{bits}"
    # The NUL keeps addresses apart from keys in headers, which cannot contain one.
    return f"\0{address}"
