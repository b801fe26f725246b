"""A running agent with keys, instances and watchers, and a client for each of its protocols."""

from __future__ import annotations

import json
import os
import socket
import struct
import tempfile
import time
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from bench.reports import consul_changes, consul_times
from bench.reports.consul_times import HOST, PATIENCE, Agent
from gossip._admin.snapshot_archive import Meta, pack
from gossip.rpc.wire import ClientSession, Record, Response
from gossip.servers.dns import wire
from tests.http.route_table import NAMES

TOKEN = "a token of the benchmark"
KEY, SPARE_KEY = (b64encode(os.urandom(32)).decode() for _ in range(2))
INSTANCES_OF_A_SERVICE = 20
RESTORE_SECONDS = 300.0  # for a snapshot of all keys, on a busy machine
STEPS_MAX = 64  # of a transaction in Consul
DB = {"Name": "db", "Tags": ["v1"], "Check": {"TTL": "1h", "Status": "passing"}}


class Scene:
    """An agent with `size` instances, ten times as many keys, and 0.4 times as many watchers.

    Attributes:
        number: is new for each request.
        left: what a row's preparation leaves for its request, such as the ID of a session.
    """

    def __init__(self, agent: Agent, size: int, stack: ExitStack) -> None:
        self.agent = agent
        self.size = size
        self.number = 0
        self.left: dict[str, Any] = {"address": f"{HOST}:{agent.pool}", "node": agent.name}
        self._connections = stack.enter_context(ExitStack())  # of one request
        self._dns = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        self._dns.settimeout(PATIENCE)
        self._dns.connect((HOST, agent.dns))

    def change(self) -> None:
        """Ends the connections of the last request, and changes all that the rows read, or
        restores it. The last writes are unrelated to most rows."""
        self._connections.close()
        self.number += 1
        self.http("PUT", "kv/shop/color", self.number)
        self.http("PUT", "agent/service/register", DB | {"Port": self.number})
        self.http("PUT", "agent/check/pass/service:db")
        intention = {"Action": "allow", "Description": str(self.number)}
        self.http("PUT", f"connect/intentions/exact{NAMES}", intention)
        self.http("PUT", "kv/other", self.number)
        self.change_other_node()

    def change_other_node(self) -> None:
        """Changes the external node `other`, its service and its check."""
        text = str(time.monotonic())
        node = {"Node": "other", "Address": "127.0.0.8", "NodeMeta": {"at": text}}
        service = {"Service": "other", "Tags": [text]}
        check = {"Name": "other", "ServiceID": "other", "Status": "critical", "Output": text}
        self.http("PUT", "catalog/register", node | {"Service": service, "Check": check})

    def connect(self, port: int) -> socket.socket:
        """A connection that lasts until the next change."""
        return self._connections.enter_context(socket.create_connection((HOST, port), PATIENCE))

    def http(self, method: str, path: str, body: object = None, status: int = 200) -> bytes:
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        return self.agent.ask(method, path, b"" if body is None else data, status)[0]

    def open_rpc(self) -> None:
        self._rpc = self.connect(self.agent.rpc)
        self._session = ClientSession()
        self.rpc("handshake", Version=1)

    def rpc(self, command: str, **body: object) -> Response:
        self._rpc.sendall(self._session.request(command, body)[1])
        response = self.receive(Response)
        if response.error:
            raise RuntimeError(f"{command}: {response.error}")
        return response

    def receive(self, kind: type[Response | Record]) -> Any:
        """The next message of this kind on the RPC connection."""
        while not isinstance(found := self._session.next(), kind):
            if found is None:
                if not (data := self._rpc.recv(1 << 16)):
                    raise ConnectionError("the agent has closed the RPC connection")
                self._session.feed(data)
        return found

    def dns(self, kind: wire.Type, name: str, code: wire.Code, *, by_tcp: bool = False) -> None:
        query = struct.pack(">6H", 1, 0x100, 1, 0, 0, 0) + wire.name(name)
        query += struct.pack(">2H", kind, 1)
        client = self.connect(self.agent.dns) if by_tcp else self._dns
        length = len(query).to_bytes(2) if by_tcp else b""
        client.sendall(length + query)
        found = client.recv(1 << 16)[len(length) + 3] & 0xF
        if found != code:
            raise RuntimeError(f"{name} has the response code {found}")

    def fill_keys(self) -> None:
        value = b64encode(bytes(100)).decode()
        keys = [f"tenant/{number // 10}/{number % 10}" for number in range(10 * self.size)]
        if not self.agent.is_consul:
            rows = ({"key": key, "value": value, "flags": 0} for key in keys)
            self.http("PUT", "snapshot", pack(rows, 1, Meta()))
            return
        steps = [{"KV": {"Verb": "set", "Key": key, "Value": value}} for key in keys]
        for start in range(0, len(steps), STEPS_MAX):
            self.http("PUT", "txn", steps[start : start + STEPS_MAX])

    def fill_catalog(self) -> None:
        for number in range(self.size):
            name = f"service-{number // INSTANCES_OF_A_SERVICE}"
            if number < 0.9 * self.size:
                consul_changes.register(self.agent, number, name)
            else:
                self.http("PUT", "agent/service/register", DB | {"Name": name, "ID": f"i{number}"})

    def key_watches(self, count: int) -> list[bytes]:
        return [self.agent.watch_request(f"kv/tenant/{number}/0") for number in range(count)]

    def service_watches(self, count: int) -> list[bytes]:
        names = [f"service-{number}" for number in range(self.size // INSTANCES_OF_A_SERVICE)]
        requests = [self.agent.watch_request(f"health/service/{name}") for name in names]
        return requests * (count // len(names))


@contextmanager
def scene(size: int, number: int, consul: Path | None = None, *, raft: bool) -> Iterator[Scene]:
    """`number` decides the ports. An agent with `raft` has only keys, and their watchers."""
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/dev/shm")))
        for name, text in ("key", KEY), ("token", TOKEN), ("agent.json", "{}"):
            (folder / name).touch(0o600)
            (folder / name).write_text(text)
        options = [f"--key-file={folder}/key", f"--http-token-file={folder}/token"]
        options += [f"--config-file={folder}/agent.json", f"--data-dir={folder}/data"]
        options += ["--log-level=error"]
        if consul:
            options = [f"-encrypt={KEY}", "-hcl", "connect { enabled = true }"]
        [agent] = stack.enter_context(
            consul_times.pool(consul, 1, number, dev=False, raft=raft, options=options, token=TOKEN)
        )
        agent.client.close()
        agent.client.timeout = RESTORE_SECONDS
        made = Scene(agent, size, stack)
        made.fill_keys()
        count = round(0.4 * size)
        if raft:
            requests = made.key_watches(count)
        else:
            made.fill_catalog()
            agent.settle()  # Consul copies its own services into the catalog later
            requests = made.key_watches(count // 2) + made.service_watches(count // 2)
        stack.enter_context(agent.watchers(requests))
        agent.settle()
        yield made
