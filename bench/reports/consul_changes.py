"""What changes and large catalogs cost `gossip agent` beside Consul.

`python -m bench.reports.consul_changes PATH/TO/consul --write` writes the second table of "An
agent" in docs/performance.md. It takes minutes, and two processor cores that nothing else uses.
bench/reports/consul_times.py says how to build Consul, and how a cost is measured.

Each row is also measured at a tenth of its size, to show how its cost grows. Those figures are only
printed.

The gRPC checks skip verification, and the sidecars have only their alias checks.
"""

from __future__ import annotations

import http.client
import itertools
import json
import socket
import socketserver
import ssl
import struct
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from ipaddress import IPv4Address
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import h2.config
import h2.connection
import h2.events

from bench.reports import consul_times
from bench.reports.consul_times import HOST, PATIENCE, Agent, Figure, pool
from gossip.servers.dns import wire
from tests.support.certificates import certificate

MEMORY_CHANGES = 58
FIRST_INSTANCE, FIRST_NODE = IPv4Address("127.1.0.0"), IPv4Address("127.2.0.0")

_unused = itertools.count(1000)
"""Numbers for ports, values and names, so that each write is a change."""


def put(agent: Agent, path: str, body: object) -> None:
    agent.ask("PUT", path, json.dumps(body).encode())


def cost(agent: Agent, work: Callable[[], object]) -> float:
    """The milliseconds of processor time that `work` and its consequences take."""
    before = agent.settle()
    work()
    return (agent.settle() - before) / 1000


def watched(agent: Agent, path: str, watchers: int, change: Callable[[], object]) -> float:
    """The cost of a change, and of the responses to the clients that wait for it."""
    old, index = agent.ask("GET", path)
    with ExitStack() as stack:
        clients = [
            stack.enter_context(closing(http.client.HTTPConnection(HOST, agent.http, PATIENCE)))
            for _ in range(watchers)
        ]
        for client in clients:
            client.request("GET", f"/v1/{path}{'&' if '?' in path else '?'}index={index}")

        def work() -> None:
            change()
            for client in clients:
                response = client.getresponse()
                if response.read() == old or response.status != 200:
                    raise RuntimeError(f"{path} shows no change, with status {response.status}")

        return cost(agent, work)


# The catalog.


def register(agent: Agent, number: int, name: str, port: int = 80, output: str = "") -> None:
    """An instance with a check. Each external node has ten."""
    id, address = f"i{number}", str(FIRST_INSTANCE + number)
    service = {"ID": id, "Service": name, "Address": address, "Port": port}
    service |= {"Tags": ["v1", f"urlprefix-/{name}"], "Meta": {"zone": str(number % 3)}}
    check = {"CheckID": f"service:{id}", "Name": "health", "ServiceID": id, "Status": "passing"}
    check["Output"] = f'HTTP GET http://{address}/health: 200 OK Output: {{"status":"UP"}}{output}'
    node = {"Node": f"node{number // 10}", "Address": str(FIRST_NODE + number // 10)}
    put(agent, "catalog/register", {**node, "Service": service, "Check": check})


def fill_catalog(agent: Agent, size: int) -> None:
    for number in range(size):
        register(agent, number, f"service-{number // 20}")


def filtered_services(agent: Agent, size: int) -> float:
    """Renames a service, because Consul answers only if the result differs."""
    path = "catalog/services?filter=" + quote('"v1" in ServiceTags')
    return watched(agent, path, 1, lambda: register(agent, size, f"new-{next(_unused)}"))


def all_checks(agent: Agent, size: int) -> float:
    output = str(next(_unused))
    return watched(
        agent, "health/state/any", 1, lambda: register(agent, 0, "service-0", output=output)
    )


def reverse_lookup(agent: Agent, size: int) -> float:
    """Asks for new addresses each time, so that no answer is cached."""
    addresses = [FIRST_INSTANCE + next(_unused) % size for _ in range(5)]
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(PATIENCE)
        client.connect((HOST, agent.dns))

        def work() -> None:
            for address in addresses:
                question = wire.name(address.reverse_pointer) + struct.pack(">2H", wire.Type.PTR, 1)
                client.send(struct.pack(">6H", 1, 0x100, 1, 0, 0, 0) + question)
                if b"service-" not in client.recv(4096):
                    raise RuntimeError(f"no service has the address {address}")

        return cost(agent, work) / len(addresses)


def fill_service(agent: Agent, size: int) -> None:
    for number in range(size):
        register(agent, number, "large")


def added_memory(agent: Agent, size: int) -> float:
    """The megabytes that changes add, after three that let the agent reach its working size."""

    def change(times: int) -> float:
        for _ in range(times):
            watched(
                agent, "health/service/large", 1, lambda: register(agent, 0, "large", next(_unused))
            )
        return agent.megabytes()

    before = change(3)
    return max(change(MEMORY_CHANGES) - before, 0)


# Checks.


def fill_sidecars(agent: Agent, size: int) -> None:
    """The sidecars have only their alias check. The usual TCP check would add its probes."""
    for name in (f"s{number}" for number in range(size)):
        sidecar = {"Checks": [{"Name": "alias", "AliasService": name}]}
        service = {"Name": name, "Port": 80, "Check": {"TTL": "1h", "Status": "passing"}}
        put(agent, "agent/service/register", {**service, "Connect": {"SidecarService": sidecar}})


def check_change(agent: Agent, size: int) -> float:
    def report(verb: str) -> float:
        return cost(agent, lambda: agent.ask("PUT", f"agent/check/{verb}/service:s0"))

    return (report("fail") + report("pass")) / 2


class HealthyService(socketserver.BaseRequestHandler):
    """Answers SERVING to each gRPC request, over TLS."""

    tls: ssl.SSLContext
    probes = 0

    def handle(self) -> None:
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        with suppress(OSError), self.tls.wrap_socket(self.request, server_side=True) as peer:
            while data := peer.recv(65536):
                for event in connection.receive_data(data):
                    if isinstance(event, h2.events.StreamEnded):
                        head = [(":status", "200"), ("content-type", "application/grpc")]
                        connection.send_headers(event.stream_id, head)
                        connection.send_data(event.stream_id, b"\0\0\0\0\2\x08\1")
                        connection.send_headers(event.stream_id, [("grpc-status", "0")], True)
                        HealthyService.probes += 1
                peer.sendall(connection.data_to_send())


@contextmanager
def grpc_service() -> Iterator[str]:
    """Yields the address of a `HealthyService`."""
    tls = HealthyService.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.set_alpn_protocols(["h2"])
    with tempfile.NamedTemporaryFile() as file:
        Path(file.name).write_bytes(certificate())
        tls.load_cert_chain(file.name)
    with socketserver.ThreadingTCPServer((HOST, 0), HealthyService) as server:
        server.socket.listen(128)
        threading.Thread(target=server.serve_forever).start()
        try:
            yield f"{HOST}:{server.server_address[1]}"
        finally:
            server.shutdown()


def wait_until(condition: Callable[[], bool], what: str) -> None:
    end = time.monotonic() + PATIENCE
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError(f"waited in vain until {what}")
        time.sleep(0.05)


def grpc_probe(agent: Agent, size: int) -> float:
    """The checks run only during the measurement, so that they do not disturb the other agent's."""

    def all_pass() -> bool:
        checks = json.loads(agent.ask("GET", "agent/checks")[0]).values()
        return all(each["Status"] == "passing" for each in checks)

    with grpc_service() as address:
        check = {"GRPC": address, "GRPCUseTLS": True, "TLSSkipVerify": True, "Interval": "1s"}
        for number in range(size):
            put(agent, "agent/check/register", {"Name": f"grpc-{number}", **check})
        wait_until(all_pass, "the gRPC checks pass")
        first, before = HealthyService.probes, agent.processor_time()
        wait_until(lambda: HealthyService.probes >= first + 2 * size, "each check has run twice")
        each = (agent.processor_time() - before) / (HealthyService.probes - first)
        for number in range(size):
            agent.ask("PUT", f"agent/check/deregister/grpc-{number}")
    return each / 1000


class Row(NamedTuple):
    """what: has a placeholder for the size. measure: returns the figure of one round."""

    what: str
    measure: Callable[[Agent, int], float]
    unit: str = "ms"


class Setup(NamedTuple):
    """The rows that are measured at the same agents, after `fill` has given them `size` items."""

    size: int
    fill: Callable[[Agent, int], None]
    rows: list[Row]
    raft: bool = False


SETUPS = [
    Setup(50, lambda *_: None, [Row("a gRPC probe with TLS, among {:,} checks", grpc_probe)]),
    Setup(100, fill_sidecars, [Row("one check changes beside {:,} sidecars", check_change)]),
    Setup(
        10_000,
        fill_catalog,
        [
            Row("a filtered `catalog/services`, a change among {:,} instances", filtered_services),
            Row("`health/state/any`, a change among {:,} instances", all_checks),
            Row("a PTR query among {:,} instances", reverse_lookup),
        ],
    ),
    Setup(
        2000,
        fill_service,
        [
            Row(
                f"memory that {MEMORY_CHANGES} changes add, with a watcher of {{:,}} instances",
                added_memory,
                "MB",
            )
        ],
    ),
]


def compare_at(consul: Path, rounds: int, setup: Setup, size: int) -> Iterator[Figure]:
    with pool(consul, 1, 0, dev=False) as [theirs], pool(None, 1, 1, raft=setup.raft) as [ours]:
        for agent in (theirs, ours):
            setup.fill(agent, size)
        for what, measure, unit in setup.rows:
            times = 1 if unit == "MB" else rounds  # memory would reach its limit in the first round
            pairs = [(measure(theirs, size), measure(ours, size)) for _ in range(times)]
            yield consul_times.middle(what.format(size), unit, pairs)


def compare(consul: Path, rounds: int) -> Iterator[Figure]:
    for setup in SETUPS:
        tenth = setup.size // 10
        figures = [list(compare_at(consul, rounds, setup, size)) for size in (setup.size, tenth)]
        for large, small in zip(*figures, strict=True):
            yield large
            print(small._replace(what=f"the same with {tenth:,}"), flush=True)


if __name__ == "__main__":
    consul_times.report(__doc__, "consul changes", compare)
