"""Service names in certificates (SPIFFE URIs) and in SNI, in Consul's formats. No I/O.

Names are lowercased, so that a different spelling cannot bypass an intention.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_WORD = "[A-Za-z0-9_-]{1,63}"
_URI = re.compile(rf"spiffe://({_WORD})\.consul/ns/default/dc/({_WORD})/svc/({_WORD})")
_HOST = re.compile(rf"({_WORD})\.default\.({_WORD})\.internal\.({_WORD})\.consul")


class ServiceName(NamedTuple):
    """A service and its datacenter, both in lower case."""

    service: str
    datacenter: str

    def __str__(self) -> str:
        return f"{self.service}.{self.datacenter}"

    @property
    def uri(self) -> str:
        """The SPIFFE URI in the service's certificate."""
        domain = trust_domain(self.datacenter)
        return f"spiffe://{domain}/ns/default/dc/{self.datacenter}/svc/{self.service}"

    @property
    def host(self) -> str:
        """The SNI host name that clients send and gateways route by."""
        return f"{self.service}.default.{self.datacenter}.internal.{trust_domain(self.datacenter)}"


def trust_domain(datacenter: str) -> str:
    """Returns the trust domain, which is stable across key rotations."""
    return f"{datacenter.lower()}.consul"


def datacenter_warning(datacenter: str) -> str:
    """Returns why some TLS libraries reject this datacenter's certificates, or "" if none does.

    The name cannot simply be sanitized: it is part of the root certificate, which must be identical
    to the one that programs have stored.
    """
    if "_" not in datacenter:
        return ""
    return (
        f"Java and grpcio reject the service certificates of the datacenter {datacenter}, because "
        "a host name cannot have a _: use `gossip connect` as their proxy, or rename it"
    )


def service_name_error(service: str) -> str | None:
    """Returns why this service name cannot be used in a certificate, or None if it can."""
    if re.fullmatch(_WORD, service):
        return None
    text = f"the service {service[:100]!a} gets no certificate"
    if "." in service:
        return f"{text}: rules would read the part after its dot as a datacenter"
    return f"{text}: its name must have 1 to 63 letters, digits, - and _"


def parse_spiffe_uri(uri: str) -> ServiceName | None:
    """Parses a SPIFFE URI. Returns None if it does not name a service.

    A root can sign only within its trust domain, so the URI's datacenter must match that domain.
    """
    match = _URI.fullmatch(uri)
    if match is None or match[1].lower() != match[2].lower():
        return None
    return ServiceName(match[3].lower(), match[2].lower())


def parse_sni_host(host: str) -> ServiceName | None:
    """Parses an SNI host name. Returns None if it does not name a service."""
    match = _HOST.fullmatch(host)
    if match is None or match[2].lower() != match[3].lower():
        return None
    return ServiceName(match[1].lower(), match[2].lower())
