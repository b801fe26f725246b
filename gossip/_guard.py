"""Who may use a server: every program on this machine, but no web page of another site in a
browser, and from other machines only who has a key.

A page can send requests to loopback like a program. With a domain name that points to loopback it
could even read the answers. So the host and origin that a browser sends are checked first.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from ipaddress import ip_address

from gossip._text import printable
from gossip.errors import ArgumentError
from gossip.members import Address, split_host_port

_OWN_SITES = ("same-origin", "none")


def place_to_serve(
    server: str, place: str, port: int, *, keyed: bool = False, remedy: str = ""
) -> Address:
    """Where a server may listen. Raises ArgumentError.

    Args:
        server: what it is called in errors.
        place: an IP address, and perhaps a port.
        port: the port otherwise.
        keyed: whether its clients need a key. If not, only this machine may reach it.
        remedy: how to give it a key; empty if it can have none.
    """
    try:
        address = Address.parse(place, port)
    except ValueError as error:
        raise ArgumentError(f"the address for {server}: {error}") from None
    if not keyed and not ip_address(address.host).is_loopback:
        text = f"{server} at {address} would be open to everybody who can reach it"
        raise ArgumentError(f"{text}: bind it to 127.0.0.1{remedy and f', or {remedy}'}")
    return address


def objection(headers: Mapping[str, str], *, is_page: bool = False) -> str | None:
    """Why a request is refused; None if it may pass.

    is_page: whether it is for the page that people see, which a link in another page may open.
    """
    host = headers.get("Host")
    if host is not None and not _is_here(host):
        return (
            f"the request is for the host {_shown(host)}, but only an IP address or localhost is "
            "accepted: another name could belong to a web page that was pointed at this machine"
        )
    origin = headers.get("Origin")
    if origin is not None and (host is None or origin.lower() not in _own_origins(host)):
        return f"web pages of other sites are not answered: the origin is {_shown(origin)}"
    site = headers.get("Sec-Fetch-Site")
    opened = is_page and headers.get("Sec-Fetch-Dest") == "document"
    if site is not None and site.lower() not in _OWN_SITES and not opened:
        return f"web pages of other sites are not answered: Sec-Fetch-Site is {_shown(site)}"
    return None


def _own_origins(host: str) -> tuple[str, str]:
    return f"http://{host.lower()}", f"https://{host.lower()}"


@lru_cache(64)
def _is_here(host: str) -> bool:
    try:
        name, _ = split_host_port(host)
        return name.lower() == "localhost" or bool(ip_address(name))
    except ValueError:
        return False


def _shown(text: str) -> str:
    return printable(text[:100]) or "empty"
