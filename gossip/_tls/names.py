"""What services are called in certificates and in the first message of TLS. Pure.

The forms are those of Consul. Names are in lower case, so that no rule can be passed by spelling.
"""

from __future__ import annotations

import re
from typing import NamedTuple

_WORD = "[A-Za-z0-9_-]{1,63}"
_URI = re.compile(rf"spiffe://({_WORD})\.consul/ns/default/dc/({_WORD})/svc/({_WORD})")
_HOST = re.compile(rf"({_WORD})\.default\.({_WORD})\.internal\.({_WORD})\.consul")


class Name(NamedTuple):
    """A service of a datacentre, both in lower case."""

    service: str
    datacenter: str

    def __str__(self) -> str:
        return f"{self.service}.{self.datacenter}"

    @property
    def uri(self) -> str:
        """As its certificate has it."""
        domain = domain_of(self.datacenter)
        return f"spiffe://{domain}/ns/default/dc/{self.datacenter}/svc/{self.service}"

    @property
    def host(self) -> str:
        """As a caller writes it in its first message, which gateways read."""
        return f"{self.service}.default.{self.datacenter}.internal.{domain_of(self.datacenter)}"


def domain_of(datacenter: str) -> str:
    """The trust domain. It stays when the key changes."""
    return f"{datacenter.lower()}.consul"


def name_problem(service: str) -> str | None:
    """Why a service of this name gets no certificate; None if it gets one."""
    if re.fullmatch(_WORD, service):
        return None
    text = f"the service {service[:100]!a} gets no certificate"
    if "." in service:
        return f"{text}: rules would read the part after its dot as a datacentre"
    return f"{text}: its name must have 1 to 63 letters, digits, - and _"


def name_in(uri: str) -> Name | None:
    """The service that a certificate names; None if it names none.

    A root can sign only in its own domain. So the datacentre counts only if it is that domain.
    """
    found = _URI.fullmatch(uri)
    if found is None or found[1].lower() != found[2].lower():
        return None
    return Name(found[3].lower(), found[2].lower())


def target_in(host: str) -> Name | None:
    """The service that a caller asks for; None if it asks for none."""
    found = _HOST.fullmatch(host)
    if found is None or found[2].lower() != found[3].lower():
        return None
    return Name(found[1].lower(), found[2].lower())
