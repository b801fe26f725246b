"""What a scene works with: one worker, its steps, and its peers.

One code serves all interfaces. It is written as coroutines, which never suspend with the blocking
one. A peer is another process that runs the same scene up to `start`, and stays there.
"""

from __future__ import annotations

import asyncio
import functools
import hashlib
import inspect
import json
import os
import ssl
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from typing import Any, NamedTuple

import gossip
import gossip.blocking
from bench.turns.meter import Meter, Reading, yardstick_ms

KEY = hashlib.sha256(b"bench").digest()
PATIENCE = 300
ON_A_LOOP = "asyncio", "uvloop"
INTERFACES = *ON_A_LOOP, "blocking"
PLAY = sys.executable, "-P", "-m", "bench.turns.play"


class Scene(NamedTuple):
    play: Callable[[Stage], Coroutine[Any, Any, None]]
    usual_size: int
    interfaces: tuple[str, ...]


SCENES: dict[str, Scene] = {}


def scene(usual_size: int, interfaces: tuple[str, ...] = INTERFACES) -> Callable[[Any], Any]:
    def add(play: Any) -> Any:
        SCENES[play.__name__] = Scene(play, usual_size, interfaces)
        return play

    return add


async def result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


async def next_of(items: Any) -> Any:
    return await anext(items) if hasattr(items, "__anext__") else next(items)


class Stage:
    """The measured worker, or with a `seed` one of its peers.

    Attributes:
        running: ends with the step "stop".
        clean_up: ends with the scene.
    """

    def __init__(self, name: str, size: int, interface: str, seed: str, store: str) -> None:
        self.name, self.size, self.seed, self.store = name, size, seed, store
        self.is_blocking = interface == "blocking"
        self.api: Any = gossip.blocking if self.is_blocking else gossip
        self.app = self.api.App(name)
        self.meter = Meter(of_main_thread=not self.is_blocking)
        self.running, self.clean_up = AsyncExitStack(), ExitStack()

    async def sleep(self, seconds: float) -> None:
        await result((time.sleep if self.is_blocking else asyncio.sleep)(seconds))

    async def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            with self.meter.apart():
                if condition():
                    return
            await self.sleep(0.02)
        raise TimeoutError(f"the scene {self.name} waits in vain")

    async def enter(self, manager: Any) -> Any:
        if self.is_blocking:
            return self.running.enter_context(manager)
        return await self.running.enter_async_context(manager)

    def code(self, plain: Callable[..., Any], name: str = "") -> Any:
        """A function of the kind that this interface's decorators take."""
        plain.__name__ = name or plain.__name__

        @functools.wraps(plain)
        async def coroutine(*args: Any) -> Any:
            return plain(*args)

        return plain if self.is_blocking else coroutine

    @asynccontextmanager
    async def step(self, name: str, rest: float = 0.05) -> AsyncIterator[None]:
        """Measures a block and `rest` seconds behind it, and prints the row."""
        if self.seed:
            yield
            return
        before = yardstick_ms()
        await self.sleep(0.005)
        reading = self.meter.reading = Reading()
        yield
        await self.sleep(rest)
        self.meter.reading = Reading()
        row = name, reading.turn, reading.gil, reading.collection_ms, (before + yardstick_ms()) / 2
        print(json.dumps(row), flush=True)

    async def start(
        self, as_peer: Callable[[], Awaitable[None]] | None = None, **settings: Any
    ) -> None:
        """Starts the node and the app. A peer then runs `as_peer`, and never returns."""
        usual = {"bind": "127.0.0.1:0", "key": KEY, "seeds": [self.seed] if self.seed else []}
        self._settings = usual | ({"store": self.store} if self.store else {}) | settings
        async with self.step("start", rest=0.005):
            await self.start_node()
            await self.enter(self.app.run(self.node))
        if self.seed:
            await result(as_peer and as_peer())
            while True:
                await self.cue()

    async def start_node(self) -> None:
        self.node = await self.enter(self.api.Node(**self._settings))

    async def stop(self, name: str = "stop") -> None:
        async with self.step(name):
            await self.running.aclose()

    async def cue(self) -> None:
        """In a peer: reports that it is ready, and waits for `Peer.go` or `Peer.leave`."""
        print(flush=True)
        if not await asyncio.to_thread(sys.stdin.readline):
            await self.running.aclose()
            os._exit(0)

    def run(self, *command: str, **options: Any) -> subprocess.Popen[bytes]:
        with self.meter.apart():
            process = self.clean_up.enter_context(subprocess.Popen(command, **options))
        self.clean_up.callback(process.kill)
        return process

    async def peer(self) -> Peer:
        arguments = self.name, str(self.size), "asyncio", str(self.node.address), self.store
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
        peer = Peer(self, self.run(*PLAY, *arguments, **pipes))
        await peer.ready()
        return peer

    async def leave_out_tls(self) -> None:
        """The imports for TLS and the steps of a handshake have their rows in the scene `calls`.
        Elsewhere their reason would excuse all work that a new peer causes."""
        shake_hands = ssl.SSLObject.do_handshake

        def apart(connection: ssl.SSLObject) -> None:
            with self.meter.apart():
                shake_hands(connection)

        ssl.SSLObject.do_handshake = apart  # type: ignore[assignment]
        await (await self.peer()).leave()

    async def ask_for_report(self, *keys: bytes) -> None:
        """As `gossip app`, `gossip doctor` and the route of metrics do, from another process."""
        program = (
            "import asyncio, gossip; from gossip._runtime.remote.remote_probe import report_at; "
            f"asyncio.run(report_at(gossip.Address(*{[*self.node.address]}), {keys}, '', 30, None))"
        )
        process = self.run(sys.executable, "-P", "-c", program)
        await self.until(lambda: process.poll() is not None)
        if process.returncode:
            raise RuntimeError("the worker has sent no report")

    async def each_key(self, call: Callable[[str], Any], count: int, callers: int = 4) -> None:
        keys = (f"/views/{number}" for number in range(count))

        async def caller() -> None:
            for key in keys:
                await result(call(key))
                if not self.is_blocking:
                    await asyncio.sleep(0)

        if self.is_blocking:
            await caller()
        else:
            await asyncio.gather(*(caller() for _ in range(callers)))


class Peer:
    def __init__(self, stage: Stage, process: Any) -> None:
        self._stage, self._process = stage, process
        os.set_blocking(process.stdout.fileno(), False)

    async def ready(self) -> None:
        await self._stage.until(self._has_reported)

    def _has_reported(self) -> bool:
        if (data := self._process.stdout.read(1)) == b"":
            raise RuntimeError("a peer has ended")
        return data is not None

    def go(self) -> None:
        self._process.stdin.write(b"\n")

    async def leave(self) -> None:
        self._process.stdin.close()
        await self._stage.until(lambda: self._process.poll() is not None)

    def crash(self) -> None:
        with self._stage.meter.apart():
            self._process.kill()
