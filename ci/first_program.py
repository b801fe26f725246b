"""Runs the first program of README.md with other Pythons: two of them form an encrypted pool.

Usage: python ci/first_program.py PYTHON [PYTHON]. Each is a command line, so that one can be an
emulator with its Python. The second node joins the first, then leaves it. Exits 1 and shows what
the nodes printed if one did not see the other. Needs nothing but Python.
"""

from __future__ import annotations

import base64
import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

PAGE = Path(__file__).resolve().parents[1] / "README.md"
PATIENCE = 300.0  # seconds; an emulated Python takes many of them to start


class Node:
    """The program as a process, which is killed after a while so that reading it ends."""

    def __init__(self, python: str, program: str, *arguments: str) -> None:
        command = [*shlex.split(python), "-u", program, *arguments]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True)
        self._alarm = threading.Timer(PATIENCE, self.process.kill)
        self._alarm.start()

    def until(self, text: str) -> None:
        """Reads on to a line that begins like this."""
        assert self.process.stdout is not None
        seen = []
        for line in self.process.stdout:
            seen.append(line)
            if line.startswith(text):
                return
        raise SystemExit(f"{shlex.join(self.process.args)} ended without {text!r}: {seen}")

    def leave(self) -> None:
        self.process.send_signal(signal.SIGINT)
        if self.process.wait() != 0:
            raise SystemExit(f"{shlex.join(self.process.args)} exited {self.process.returncode}")

    def close(self) -> None:
        self._alarm.cancel()
        self.process.kill()
        self.process.wait()


def first_program() -> str:
    """At an address of this process's own, so that the ports can be those of the page."""
    found = re.search(r"^```python\n(.*?)^```$", PAGE.read_text(), re.M | re.S)
    assert found is not None
    number = os.getpid()
    own = f"127.{64 + (number >> 16 & 63)}.{number >> 8 & 255}.{number & 255}"
    return found[1].replace("127.0.0.1", own)


def main(first: str, second: str) -> None:
    os.environ["GOSSIP_KEY"] = base64.b64encode(os.urandom(32)).decode()
    nodes = []
    with tempfile.TemporaryDirectory() as folder:
        program = Path(folder, "pool.py")
        program.write_text(first_program())
        try:
            nodes.append(Node(first, str(program), "web-1", "7946"))
            nodes[0].until("MembersSnapshot ['web-1']")
            nodes.append(Node(second, str(program), "web-2", "7947"))
            nodes[0].until("MemberJoined ['web-1', 'web-2']")
            nodes[1].until("MembersSnapshot")
            nodes[1].leave()
            nodes[0].until("MemberLeft ['web-1']")
            nodes[0].leave()
        finally:
            for node in nodes:
                node.close()
    print(f"the first program ran: {first}, {second}")


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3):
        raise SystemExit(__doc__)
    main(sys.argv[1], sys.argv[-1])
