"""The nodes under load, and the load: processes on two cores, and what a run of one costs.

The node has one core, the load generator the other. The cost is the processor time of the node's
process, all its threads, between two readings of its clock.

Packets a second are the inverse of a packet's cost. Most of that cost is the kernel's, 3 to 5 us in
any language. The load generator is a C program, and keeps eight packets in flight, or 32 for
throughput.

Our node is the public `Memberlist`, with all its checks. Go's memberlist has `GOMAXPROCS=1`, its
fastest setting here, and a queue so long that it drops no packets.
"""

from __future__ import annotations

import contextlib
import ctypes
import json
import os
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

PEERS = Path(__file__).parents[1] / "peers"
BIN = PEERS / "bin"
GO = BIN / "memberlist-bench"
NODE_CORE, LOAD_CORE = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))
ONE_CORE = NODE_CORE == LOAD_CORE
IDLE_SECONDS = 0.03
IDLE_PATIENCE_SECONDS = 20.0


def reference() -> ctypes.CDLL:
    """The reference loop in C."""
    library = ctypes.CDLL(str(BIN / "reference.so"))
    library.reference_pings.restype = ctypes.c_int64
    return library


def cpu_ns(pid: int) -> int:
    """Processor time of all threads of a process so far."""
    return time.clock_gettime_ns(~pid << 3 | 2)  # as clock_getcpuclockid makes it


def is_running(pid: int) -> bool:
    """Whether a thread of the process runs, or waits for a core."""
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # it has just ended
            if (
                Path(f"/proc/{pid}/task/{thread}/stat").read_bytes().rpartition(b") ")[2][:1]
                == b"R"
            ):
                return True
    return False


def pin(pid: int, cores: set[int]) -> None:
    for thread in os.listdir(f"/proc/{pid}/task"):
        with contextlib.suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), cores)


class Node:
    """A process that prints its port first and answers each line with its counters."""

    def __init__(self, command: Sequence[str | Path], **environment: str) -> None:
        self._process = subprocess.Popen(
            [str(part) for part in command],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            env=os.environ | environment,
            preexec_fn=lambda: os.sched_setaffinity(0, {NODE_CORE}),
        )
        self.pid = self._process.pid
        self.port: int = self._answer()["port"]

    def _answer(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line:
            raise RuntimeError(f"{self._process.args} ended: {self._process.wait()}")
        answer: dict[str, Any] = json.loads(line)
        return answer

    def counters(self, line: str = "") -> dict[str, Any]:
        assert self._process.stdin is not None
        self._process.stdin.write(f"{line}\n")
        self._process.stdin.flush()
        return self._answer()

    def cpu_ns(self) -> int:
        """Processor time of the process so far."""
        return cpu_ns(self.pid)

    def settle(self) -> int:
        """Waits until the process is idle, and returns its processor time."""
        end = time.monotonic() + IDLE_PATIENCE_SECONDS
        before = self.cpu_ns()
        while time.monotonic() < end:
            time.sleep(IDLE_SECONDS)
            now = self.cpu_ns()
            if now - before < 100_000:
                return now
            before = now
        raise TimeoutError("the node does not come to rest")

    def rss(self) -> int:
        """Resident bytes."""
        pages = Path(f"/proc/{self.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGE_SIZE")

    def blast(self, load: bytes, count: int, window: int = 8, *mode: str) -> dict[str, Any]:
        """Runs the blaster: packets, answers, lost, cpu_ns, wall_ns, bytes_back."""
        done = subprocess.run(
            [str(BIN / "blaster"), str(self.port), str(self.pid), str(window), str(count), *mode],
            input=load,
            stdout=subprocess.PIPE,
            check=True,
            preexec_fn=lambda: os.sched_setaffinity(0, {LOAD_CORE}),
        )
        result: dict[str, Any] = json.loads(done.stdout)
        return result

    def exchange(self, state: bytes) -> bytes:
        """Does one push/pull with the node, and returns what the node wrote."""
        with socket.create_connection(("127.0.0.1", self.port), timeout=60) as stream:
            stream.sendall(state)
            answer = bytearray()
            while piece := stream.recv(1 << 20):
                answer += piece
            return bytes(answer)

    def stop(self) -> None:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()
        try:
            self._process.wait(10)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process.stdout.close()


def load_of(packets: Sequence[bytes]) -> bytes:
    """What the blaster reads."""
    return b"".join(struct.pack("<I", len(packet)) + packet for packet in packets)


def c_server(mode: str = "ping", batch: int = 8) -> Node:
    return Node([BIN / "server", mode, str(batch)])


def _settings(given: dict[str, Any]) -> dict[str, Any]:
    defaults = {"name": "node", "key": "", "label": "", "compress": True, "quiet": True}
    return defaults | given


def ours(loop: str = "asyncio", *, under: Sequence[str] = (), **settings: Any) -> Node:
    """`under` is a command that runs the node, such as strace."""
    text = json.dumps(_settings({"loop": loop} | settings))
    return Node([*under, sys.executable, "-P", "-m", "bench.peers.gossip_node", text])


def go(gogc: int = 100, **settings: Any) -> Node:
    """memberlist v0.7.0 on one thread, which is cheapest for it here. It compresses by default."""
    text = json.dumps(_settings(settings))
    return Node([GO, "node", text], GOMAXPROCS="1", GOGC=str(gogc))


def foca(mode: str = "node") -> Node:
    """foca 2.0.0, which knows 1,000 members. In the mode "busy" it always has news of them."""
    return Node([BIN / "foca-node", mode])


def foca_load(node: Node) -> bytes:
    """The blaster's pings for that node."""
    return subprocess.check_output([BIN / "foca-node", "pings", str(node.port)])


def kinship(key: str = "") -> Node:
    """kinship 0.4.0; `key` is 32 bytes as hex."""
    settings = json.dumps({"name": "node", "key": key})
    path = os.pathsep.join([str(BIN / "kinship"), os.environ["PYTHONPATH"]])
    command = [sys.executable, "-P", "-m", "bench.peers.kinship_node", settings]
    return Node(command, PYTHONPATH=path)


def kinship_load(
    count: int, *, members: int = 0, first: int = 0, incarnation: int = 0, key: str = ""
) -> bytes:
    """What the blaster sends a kinship node; see the program. No nonce comes twice."""
    numbers = map(str, (count, members, first, incarnation))
    done = subprocess.run(
        [str(BIN / "kinship-packets"), *numbers, key or "-"], stdout=subprocess.PIPE, check=True
    )
    return done.stdout


@contextlib.contextmanager
def running(*nodes: Node) -> Iterator[None]:
    try:
        yield
    finally:
        for node in nodes:
            node.stop()


def go_times(mode: str) -> dict[str, int]:
    """ns of the library's own codec or queue, best of seven."""
    done = subprocess.run(
        [str(GO), mode],
        stdout=subprocess.PIPE,
        check=True,
        env=os.environ | {"GOMAXPROCS": "1"},
    )
    times: dict[str, int] = json.loads(done.stdout)
    return times


def cost_per_packet(node: Node, load: bytes, count: int, window: int = 8) -> float:
    """ns of processor time for one answered packet."""
    result = node.blast(load, count, window)
    if result["lost"] > count // 100:
        raise RuntimeError(f"{result['lost']} of {count} packets were lost")
    return float(result["cpu_ns"] / max(1, result["answers"]))


def cost_until_idle(node: Node, load: bytes, count: int, window: int = 8) -> float:
    """The same, including all that the node does after its last answer."""
    before = node.settle()
    result = node.blast(load, count, window)
    return float((node.settle() - before) / max(1, result["packets"]))


def drained(node: Node, load: Callable[[], bytes], limit: int = 200_000) -> None:
    """Pings the node until its acks carry no more gossip. `load` makes up to 2,000 pings."""
    for _ in range(limit // 2000):
        result = node.blast(load(), 2000)
        if result["bytes_back"] < 64 * result["answers"]:
            return
    raise TimeoutError("the node's broadcasts do not end")
