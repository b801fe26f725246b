"""What services, keys and waiting clients cost an agent, at one size and at ten times that.

`python -m bench.reports.agent_costs` measures real agents, and prints a table. The agents run
without `--raft` or `--data-dir`. It counts their processor time, so other work on the machine
changes little. Needs Linux.
"""

from __future__ import annotations

import json
import os
import re
import resource
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path

from bench.support import lab
from gossip.servers.dns import wire

HEAD = "| an agent with | what | at the first size | at the second |\n|---|---|---|---|\n"
ROUNDS = 200

Costs = dict[str, str]


class Agent:
    """A running agent, and one client of it."""

    def __init__(self, pid: int, http: HTTPConnection, dns: socket.socket) -> None:
        self._pid, self.http, self._dns = pid, http, dns

    def ask(self, method: str, path: str, body: str | None = None) -> int:
        """Returns the index of the answer."""
        self.http.request(method, f"/v1/{path}", body)
        answer = self.http.getresponse()
        text = answer.read()
        assert answer.status == 200, text
        return int(answer.headers.get("X-Consul-Index", 0))

    def resolve(self, service: str) -> None:
        name = wire.name(f"{service}.service.consul")
        self._dns.send(b"id\0\0\0\1\0\0\0\0\0\0" + name + b"\0\1\0\1")
        assert self._dns.recv(512)[7], f"{service} has no address"

    def seconds(self) -> float:
        """The processor time of all its threads."""
        return lab.cpu_ns(self._pid) / 1e9

    def memory(self) -> str:
        pages = int(Path(f"/proc/{self._pid}/statm").read_text().split()[1])
        return f"{pages * os.sysconf('SC_PAGE_SIZE') / 1e6:.0f} MB"

    def cost(self, work: Callable[[int], object], rounds: int = 1) -> str:
        """The mean time of some rounds of work."""
        before = self.seconds()
        for number in range(rounds):
            work(number)
        return shown((self.seconds() - before) / rounds)


def shown(seconds: float) -> str:
    """Rounded to two digits."""
    seconds = float(f"{seconds:.2g}")
    return f"{seconds:g} s" if seconds >= 1 else f"{seconds * 1000:g} ms"


@contextmanager
def agent(services: Sequence[Mapping[str, object]] = ()) -> Iterator[Agent]:
    """An agent that has these services in a file, and has registered them."""
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        Path(folder, "services.json").write_text(json.dumps({"services": services}))
        places = [f"--{name}=127.0.0.1:0" for name in ("bind", "http", "dns", "rpc-addr")]
        command = [sys.executable, "-Pm", "gossip", "agent", "--name=a", "--log-level=info"]
        process = stack.enter_context(
            subprocess.Popen(
                [*command, *places, f"--config-dir={folder}"],
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                env={**os.environ, "PYTHONDONTWRITEBYTECODE": ""},  # as an installed package
            )
        )
        stack.callback(process.kill)
        assert process.stdout is not None
        said = ""
        while "HTTP is served" not in said:
            line = process.stdout.readline()
            assert line, said
            said += line
        ports = dict(re.findall(r"(DNS|HTTP) is .*?127\.0\.0\.1:(\d+)", said))
        dns = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        dns.settimeout(60)
        dns.connect(("127.0.0.1", int(ports["DNS"])))
        http = HTTPConnection("127.0.0.1", int(ports["HTTP"]), timeout=60)
        yield Agent(process.pid, stack.enter_context(closing(http)), dns)


def of_services(count: int) -> Costs:
    """Measures an agent with `count` services; a fifth of them are instances of one service."""
    names = ["web" if number % 5 == 0 else f"service-{number}" for number in range(count)]
    with agent([{"name": name, "id": f"{at}", "port": 80} for at, name in enumerate(names)]) as a:

        def after_change(ask: Callable[[], object]) -> str:
            def work(number: int) -> None:
                a.ask("PUT", "agent/service/register", json.dumps({"Name": "db", "Port": number}))
                ask()

            return a.cost(work, ROUNDS)

        time.sleep(1)  # it prepares the news of its web page after it has begun to serve
        start = shown(a.seconds())
        a.resolve("web")
        return {
            "its start": start,
            "memory": a.memory(),
            "change one, then list all": after_change(lambda: a.ask("GET", "catalog/services")),
            "change one, then ask DNS for a large other one": after_change(
                lambda: a.resolve("web")
            ),
        }


def of_keys(count: int) -> Costs:
    with agent() as a:
        return {
            "write one": a.cost(lambda at: a.ask("PUT", f"kv/app/{at}", "x" * 100), count),
            "memory": a.memory(),
            "read one": a.cost(lambda at: a.ask("GET", f"kv/app/{at}"), min(count, ROUNDS)),
            "read all": a.cost(lambda _: a.ask("GET", "kv/app/?recurse")),
            "delete all": a.cost(lambda _: a.ask("DELETE", "kv/app/?recurse")),
        }


def of_clients(count: int) -> Costs:
    with agent() as a, ExitStack() as stack:
        a.ask("PUT", "kv/seen", "0")
        index, clients = a.ask("GET", "kv/seen"), []
        for _ in range(count):
            client = HTTPConnection(a.http.host, a.http.port, timeout=60)
            clients.append(stack.enter_context(closing(client)))
            client.request("GET", "/v1/status/peers")  # so the agent has accepted it
            client.getresponse().read()
            client.request("GET", f"/v1/kv/seen?index={index}")

        def wake(_: int) -> None:
            a.ask("PUT", "kv/seen", "1")
            for client in clients:
                assert b'"MQ=="' in client.getresponse().read()

        def write(number: int) -> None:
            a.ask("PUT", "kv/other", f"{number}")

        a.cost(write, ROUNDS)  # meanwhile it reads the questions of the clients
        return {
            "memory": a.memory(),
            "change another key": a.cost(write, ROUNDS),
            "change their key, and answer all": a.cost(wake),
        }


SIZES: Mapping[str, tuple[Callable[[int], Costs], int]] = {
    "services in files": (of_services, 500),
    "keys of 100 bytes": (of_keys, 5000),
    "clients that wait for a key": (of_clients, 200),
}


def table(share: float = 1.0) -> str:
    """Measures every size, scaled by `share`, and returns the table."""
    text = HEAD
    for what, (measure, size) in SIZES.items():
        count = round(size * share)
        small, large = measure(count), measure(10 * count)
        title = f"{count:,} and {10 * count:,} {what}"
        for name in small:
            text += f"| {title} | {name} | {small[name]} | {large[name]} |\n"
            title = ""
    return text


def main() -> None:
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    print(table())


if __name__ == "__main__":
    main()
