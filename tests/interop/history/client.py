"""A client of one agent, in the network of that: writes, reads, registers and locks until its input
ends, and prints each call as a line of JSON. With `look` it prints what the agent has, once."""

from __future__ import annotations

import http.client
import json
import socket
import sys
import threading
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import count
from typing import Any

KEYS = 20
PAUSE = 0.05
HOLD = 5
"""How often a lock is confirmed before it is given back."""


class Client:
    """Calls one after the other; any thread may have one."""

    def __init__(self, name: str, port: int) -> None:
        self.name = name
        self._port = port

    def ask(self, method: str, path: str, body: Any = None, seconds: float = 10.0) -> Any:
        """The status, 0 for none, and the body."""
        data = body if body is None or isinstance(body, str) else json.dumps(body)
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=seconds)) as link:
            try:
                link.request(method, f"/v1/{path}", data)
                answer = link.getresponse()
                return answer.status, answer.read()
            except (OSError, http.client.HTTPException):
                return 0, b""

    def tell(
        self, did: str, key: str, value: int, method: str, path: str, body: Any = None
    ) -> None:
        """Makes a call and prints it."""
        sent = time.monotonic()
        status, data = self.ask(method, path, body)
        if status == 500 and b"a restart may undo this change" in data:
            status = 0  # applied, but not on disk: like a write without an answer, it may stay
        if did in ("read", "find"):
            value = len(json.loads(data)) if did == "find" and status == 200 else _number(data)
        self.say(did, key, value, status, sent)

    def resolve(self, service: str) -> None:
        """Asks DNS for a service, and prints that like a call by HTTP."""
        name = bytes([len(service)]) + service.encode() + b"\7service\6consul\0"
        sent = time.monotonic()
        with suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as link:
            link.settimeout(2.0)
            link.connect(("127.0.0.1", self._port + 100))
            link.send(b"id\0\0\0\1\0\0\0\0\0\0" + name + b"\0\1\0\1")
            answer = link.recv(512)
            has_failed = answer[3] & 0xF == 2
            self.say("find", service, answer[7], 500 if has_failed else 200, sent)

    def say(self, did: str, key: str, value: int, status: int, sent: float) -> None:
        call = {"at": self.name, "did": did, "key": key, "value": value, "status": status}
        sys.stdout.write(json.dumps({**call, "sent": sent, "ended": time.monotonic()}) + "\n")
        sys.stdout.flush()


def _number(data: bytes) -> int:
    return int(data) if data.isdigit() else 0


def write(client: Client) -> Iterator[None]:
    for number in count(1):
        key = f"w/{client.name}/{number % KEYS}"
        client.tell("write", key, number, "PUT", f"kv/{key}", str(number))
        client.tell("read", key, 0, "GET", f"kv/{key}?raw")
        yield


def register(client: Client) -> Iterator[None]:
    for number in count(1):
        id = f"tmp-{client.name}-{number % 5}"
        given = {"Name": "tmp", "ID": id, "Port": number}
        path = "agent/service/register"
        client.tell("register", id, number, "PUT", path, given)
        yield


def find(client: Client) -> Iterator[None]:
    while True:
        path = "health/service/steady?passing"
        client.tell("find", "steady", 0, "GET", path)
        client.resolve("steady")
        yield


def lock(client: Client) -> Iterator[None]:
    """Tells when it surely had the lock: from the answer that said so to the last question that was
    answered well."""
    while True:
        yield
        status, data = client.ask("PUT", "session/create", {"TTL": "10s", "LockDelay": "1s"})
        if status != 200:
            continue
        session = json.loads(data)["ID"]
        if client.ask("PUT", f"kv/lock?acquire={session}", client.name) == (200, b"true"):
            since = until = time.monotonic()
            for _ in range(HOLD):
                yield
                now = time.monotonic()
                if client.ask("PUT", f"session/renew/{session}")[0] != 200:
                    break
                until = now
            client.say("hold", "lock", round((until - since) * 1000), 200, since)
            client.ask("PUT", f"kv/lock?release={session}")
        client.ask("PUT", f"session/destroy/{session}")


def work(steps: Iterator[None], ends: threading.Event) -> None:
    for _ in steps:
        if ends.wait(PAUSE):
            return


def look(client: Client) -> dict[str, Any]:
    """All keys, the agent's own services, and what it says of all; null: it does not answer."""
    paths = "kv/w/?recurse", "agent/services", "catalog/service/tmp"
    told = [client.ask("GET", path) for path in paths]
    keys, own, all_of_them = (json.loads(data) if status == 200 else None for status, data in told)
    return {
        "keys": keys and {each["Key"]: int(b64decode(each["Value"])) for each in keys},
        "own": own and {id: each["Port"] for id, each in own.items()},
        "all": all_of_them
        and sorted((each["ServiceID"], each["ServicePort"]) for each in all_of_them),
    }


def main(name: str, port: str, *what: str) -> None:
    client = Client(name, int(port))
    if what == ("look",):
        print(json.dumps(look(client)))
        return
    kinds = {"write": write, "register": register, "find": find, "lock": lock}
    ends = threading.Event()
    threads = [threading.Thread(target=work, args=(kinds[each](client), ends)) for each in what]
    for thread in threads:
        thread.start()
    sys.stdin.read()
    ends.set()  # every call that was sent is told


if __name__ == "__main__":
    main(*sys.argv[1:])
