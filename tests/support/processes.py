"""Child processes, such as thread_node.py, that are killed when the test ends or fails."""

from __future__ import annotations

import asyncio
import importlib.util
import json
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Any

import pytest

import gossip

from . import plain_worker, thread_node


class Child:
    """A running thread_node.py. What reads waits without a loop: a seed of the child must turn."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.process = process

    @cached_property
    def address(self) -> gossip.Address:
        """Where its node is; the first line of its output, written when the node has joined."""
        host, port = self.line().split()
        return gossip.Address(host, int(port))

    def line(self) -> str:
        """The next line of its output."""
        assert self.process.stdout is not None
        return self.process.stdout.readline()

    def complaint(self) -> str:
        """The next line of its log."""
        assert self.process.stderr is not None
        return self.process.stderr.readline()

    def rest(self) -> tuple[str, str]:
        """What it still says before it ends, and what its log does."""
        assert self.process.stdout is not None
        assert self.process.stderr is not None
        return self.process.stdout.read().strip(), self.process.stderr.read()

    def go_on(self) -> None:
        """Writes the byte it waits for."""
        assert self.process.stdin is not None
        self.process.stdin.write("x")
        self.process.stdin.flush()


@contextmanager
def running(*command: str, **given: Any) -> Iterator[subprocess.Popen[str]]:
    """A process that is killed in the end; the group of its own too, where it has one.

    given: what Popen takes; standard output is a pipe when not told otherwise.
    """
    with subprocess.Popen(command, **{"text": True, "stdout": subprocess.PIPE} | given) as child:
        try:
            yield child
        finally:  # before it is waited for: it may wait itself, or be a stopped one
            if given.get("start_new_session"):
                with suppress(ProcessLookupError):
                    os.killpg(child.pid, signal.SIGKILL)
            child.kill()


@contextmanager
def process(how: str, **fields: Any) -> Iterator[Child]:
    """A node in a process of its own, which is killed in the end."""
    with running(
        *(sys.executable, thread_node.__file__, how, json.dumps(fields)),
        env={**os.environ, "PYTHONPATH": str(Path(gossip.__file__).parents[1])},
        stdin=subprocess.PIPE,
        stderr=subprocess.PIPE,
    ) as child:
        yield Child(child)


def need(*modules: str) -> None:
    """Skips a test without these packages of the extra `examples`, unless they are required."""
    missing = [name for name in modules if importlib.util.find_spec(name) is None]
    if not missing:
        return
    problem = f"{', '.join(missing)} not installed: pip install '.[examples]'"
    if os.environ.get("GOSSIP_REQUIRE_EXAMPLES", "0") not in ("", "0"):
        pytest.fail(problem, pytrace=False)
    pytest.skip(problem)


@asynccontextmanager
async def worker_process(
    app: str, site: object = None, **settings: Any
) -> AsyncIterator[tuple[subprocess.Popen[str], str]]:
    """Yields a plain_worker.py that serves, and its name. site: the build of a release."""
    command = sys.executable, "-P", plain_worker.__file__, app, json.dumps(settings)
    environment = os.environ | {"PYTHONPATH": str(site or Path(gossip.__file__).parents[1])}
    with running(*command, env=environment, stdin=subprocess.PIPE) as child:
        assert child.stdout is not None
        name = (await asyncio.to_thread(child.stdout.readline)).strip()
        assert name, "the worker has not started"
        yield child, name
