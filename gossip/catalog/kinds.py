"""Which health checks there are, as they are declared."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from importlib.util import find_spec

from gossip.catalog.probes import call_http, call_tcp, call_udp
from gossip.catalog.records import Health
from gossip.catalog.scripts import run_script
from gossip.errors import ArgumentError
from gossip.members import split_host_port

SECONDS_MAX = 365 * 86400.0
ARGUMENTS_BYTES_MAX = 65536


@dataclass(frozen=True, slots=True, kw_only=True)
class _Declared:
    """The base of all kinds of checks.

    Attributes:
        id: unique on this node; empty: `service:` and the id of the service.
        name: for people.
        notes: for people.
        status: the status at the start.
        deregister_after: seconds after which its service is deregistered if it has been critical
            all the time, at least 60; None: never.
    """

    id: str = ""
    name: str = ""
    notes: str = ""
    status: Health = Health.CRITICAL
    deregister_after: float | None = None

    type = ""


@dataclass(frozen=True, slots=True)
class TTL(_Declared):
    """The program itself reports its status with `Services.report`, again and again. If it does not
    for this many seconds, the check is critical."""

    seconds: float

    type = "ttl"


@dataclass(frozen=True, slots=True)
class PID(_Declared):
    """A process on this machine. It is passing while the process lives, and critical at once when
    it ends."""

    pid: int
    status: Health = field(default=Health.PASSING, kw_only=True)

    type = "pid"


@dataclass(frozen=True, slots=True, kw_only=True)
class Looked(_Declared, ABC):
    """The base of those for which this node looks again and again.

    Attributes:
        interval: seconds from one look to the next.
        timeout: seconds that a look may take.
        success_before_passing: so many looks in a row must succeed before the status is better.
        failures_before_warning: so many must fail before it is `warning`; None: as many as before
            `critical`.
        failures_before_critical: so many must fail before it is `critical`.
    """

    interval: float = 10.0
    timeout: float = 10.0
    success_before_passing: int = 0
    failures_before_warning: int | None = None
    failures_before_critical: int = 0

    @abstractmethod
    async def look(self) -> tuple[Health, str]:
        """The status, and why."""


@dataclass(frozen=True, slots=True)
class TCP(Looked):
    """Whether something listens at `host:port`."""

    address: str

    type = "tcp"

    async def look(self) -> tuple[Health, str]:
        return await call_tcp(self.address)


@dataclass(frozen=True, slots=True)
class UDP(Looked):
    """Whether the machine at `host:port` refuses a datagram. Silence for half of the `timeout`
    counts as well: few servers answer what they do not know."""

    address: str

    type = "udp"

    async def look(self) -> tuple[Health, str]:
        return await call_udp(self.address, self.timeout / 2)


@dataclass(frozen=True, slots=True)
class HTTP(Looked):
    """What a page answers: 200 to 299 is passing, 429 warning, all else critical. Needs
    `pip install aiohttp`.

    Attributes:
        url: the page.
        method: of the request.
        headers: of the request.
        body: of the request.
        verify: whether the certificate of an `https` page must be valid.
        redirects: whether redirects are followed.
        server_name: the name that the certificate must have; empty: that of the page's host.
    """

    url: str
    method: str = field(default="GET", kw_only=True)
    headers: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    body: str = field(default="", kw_only=True)
    verify: bool = field(default=True, kw_only=True)
    redirects: bool = field(default=True, kw_only=True)
    server_name: str = field(default="", kw_only=True)

    type = "http"

    async def look(self) -> tuple[Health, str]:
        call = self.method, self.headers, self.body, self.verify, self.redirects
        return await call_http(self.url, *call, self.server_name)


@dataclass(frozen=True, slots=True)
class GRPC(Looked):
    """What a server answers by the health protocol of gRPC: SERVING is passing, all else critical.
    Needs `pip install h2`.

    Attributes:
        address: its `host:port`.
        service: the name of the service as that server calls it; empty: the server as a whole.
        tls: whether it is called by TLS.
        verify: whether its certificate must be valid then.
        server_name: the name that the certificate must have; empty: the host.
    """

    address: str
    service: str = field(default="", kw_only=True)
    tls: bool = field(default=False, kw_only=True)
    verify: bool = field(default=True, kw_only=True)
    server_name: str = field(default="", kw_only=True)

    type = "grpc"

    async def look(self) -> tuple[Health, str]:
        from gossip.catalog.http2 import Server, call_grpc

        server = Server(self.address, self.tls, self.verify, self.server_name)
        return await call_grpc(server, self.service)


@dataclass(frozen=True, slots=True)
class H2Ping(Looked):
    """Whether a server answers a ping of HTTP/2. Needs `pip install h2`.

    Attributes:
        address: its `host:port`.
        tls: whether it is called by TLS.
        verify: whether its certificate must be valid then.
        server_name: the name that the certificate must have; empty: the host.
    """

    address: str
    tls: bool = field(default=True, kw_only=True)
    verify: bool = field(default=True, kw_only=True)
    server_name: str = field(default="", kw_only=True)

    type = "h2ping"

    async def look(self) -> tuple[Health, str]:
        from gossip.catalog.http2 import Server, ping_http2

        return await ping_http2(Server(self.address, self.tls, self.verify, self.server_name))


@dataclass(frozen=True, slots=True)
class Script(Looked):
    """How a program ends that this node runs: 0 is passing, 1 warning, all else critical. What it
    prints is the output of the check.

    Attributes:
        args: the program and its arguments. No shell reads them.
    """

    args: Sequence[str]
    timeout: float = field(default=30.0, kw_only=True)

    type = "script"

    async def look(self) -> tuple[Health, str]:
        return await run_script(self.args)


@dataclass(frozen=True, slots=True)
class Alias(_Declared):
    """As healthy as another service, or node, of the pool: the worst of its checks, other aliases
    left out.

    Attributes:
        service: the id of that service; empty: the node as a whole.
        node: the name of its node; empty: this one.
    """

    service: str = ""
    node: str = field(default="", kw_only=True)

    type = "alias"


@dataclass(frozen=True, slots=True)
class Maintenance(_Declared):
    """Somebody works on the service, or the node: critical until it is removed."""

    type = "maintenance"


Kind = TTL | PID | TCP | UDP | HTTP | GRPC | H2Ping | Script | Alias | Maintenance


def check_kind(kind: object) -> None:
    """Raises ArgumentError where a check cannot be run."""
    if not isinstance(kind, Kind):
        text = "a check must be one from gossip.catalog, such as TTL(10) or TCP('127.0.0.1:5432')"
        raise ArgumentError(f"{text}, not {kind!r}")
    if kind.status not in list(Health):
        raise ArgumentError(f"a status is passing, warning or critical, not {kind.status!r}")
    if type(kind.deregister_after) not in (int, float, type(None)):
        text = "deregister_after is a number of seconds or None"
        raise ArgumentError(f"{text}, not {kind.deregister_after!r}")
    if isinstance(kind, Looked):
        _check_looked(kind)
    match kind:
        case TTL(seconds):
            _check_seconds("TTL", seconds)
        case PID(pid):
            if not (type(pid) is int and 0 < pid < 1 << 31):  # True is an int, and no process
                raise ArgumentError(f"a PID is a whole number above 0, not {pid!r}")
        case TCP(address) | UDP(address) | GRPC(address) | H2Ping(address):
            _check_place(address)
        case HTTP(url):
            if not (isinstance(url, str) and url.startswith(("http://", "https://"))):
                raise ArgumentError(
                    f"the URL to check must begin with http:// or https://: {url!r}"
                )
        case Script(args):
            _check_arguments(args)
        case Alias(service, node=node):
            if not (isinstance(service, str) and isinstance(node, str) and (service or node)):
                raise ArgumentError("an alias needs the id of a service, or the name of a node")


@cache
def _is_installed(package: str) -> bool:
    return find_spec(package) is not None


def _check_looked(kind: Looked) -> None:
    _check_seconds("interval", kind.interval)
    _check_seconds("timeout", kind.timeout)
    for count in (
        kind.success_before_passing,
        kind.failures_before_critical,
        kind.failures_before_warning or 0,
    ):
        if not (type(count) is int and 0 <= count < 1 << 31):
            text = (
                "the numbers of successes and failures before a status change must be whole numbers"
            )
            raise ArgumentError(f"{text}, not {count!r}")
    for used, package in ((HTTP, "aiohttp"), (GRPC, "h2"), (H2Ping, "h2")):
        if isinstance(kind, used) and not _is_installed(package):
            text = f"{used.__name__} checks need {package}: pip install {package}"
            raise ArgumentError(text)


def _check_arguments(args: object) -> None:
    if (
        isinstance(args, str)
        or not isinstance(args, Sequence)
        or not (args and all(isinstance(each, str) and "\0" not in each for each in args))
    ):
        text = (
            'a script must be a list of a program and its arguments, such as ["/usr/bin/check", '
            '"-v"]'
        )
        raise ArgumentError(f"{text}, not {args!r}")
    if sum(map(len, args)) > ARGUMENTS_BYTES_MAX:
        raise ArgumentError(
            f"the arguments of a script have at most {ARGUMENTS_BYTES_MAX} characters"
        )


def _check_seconds(what: str, seconds: object) -> None:
    if isinstance(seconds, bool) or not (
        isinstance(seconds, int | float) and 0 < seconds <= SECONDS_MAX
    ):
        raise ArgumentError(
            f"the {what} of a check must be a number of seconds above 0: {seconds!r}"
        )


def _check_place(place: object) -> None:
    try:
        port = split_host_port(place)[1] if isinstance(place, str) else None
    except ValueError as error:
        raise ArgumentError(f"the address to check: {error}") from None
    if not port:
        raise ArgumentError(f"the address to check must be host:port, not {place!r}")
