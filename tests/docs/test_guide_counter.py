"""The counter of docs/guide.md goes through its store and its deploy, by the page's commands.

Only the addresses are others: the nodes and the server have their own on loopback.
"""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.manual import block
from tests.support.nodes import own_loopback
from tests.support.processes import need, running

pytestmark = pytest.mark.sockets(runs=1)

PATIENCE = 120.0
WORKERS = 4
COUNTER = block("docs/guide.md", "FastAPI(")
POST = block("docs/guide.md", "curl -X POST")


class Terminals:
    def __init__(self, folder):
        self.host = own_loopback()
        self.options = {
            "cwd": folder,
            "env": os.environ
            | {
                "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                "HOME": str(folder),
                "GOSSIP_BIND": f"{self.host} or free",
                "UVICORN_HOST": self.host,
                "no_proxy": "*",
            },
        }

    @contextmanager
    def server(self, command):
        """Its end kills all of its processes."""
        options = self.options | {"stderr": subprocess.STDOUT, "start_new_session": True}
        with running("bash", "-c", command, **options) as server:
            yield server

    def type(self, command):
        command = ["bash", "-c", command.replace("127.0.0.1", self.host)]
        done = subprocess.run(command, capture_output=True, timeout=PATIENCE, **self.options)
        return done.stdout.decode()


def logged(server, text, count):
    """Reads the log until so many lines had this text, and returns what it has read."""
    log = ""
    while log.count(text) < count:
        line = server.stdout.readline()
        assert line, log
        log += line
    return log


def test_the_counter_is_that_of_the_readme():
    assert block("README.md", "FastAPI(") == COUNTER


@pytest.mark.slow
def test_the_counts_survive_a_crash_with_the_store_and_a_deploy_shows_them(tmp_path):
    need("uvicorn")
    terminals = Terminals(tmp_path)
    with_store = block("docs/guide.md", "GOSSIP_STORE=")
    (tmp_path / "views.py").write_text(COUNTER)
    for command in block("docs/guide.md", "site uvicorn --workers 4 views:app"), with_store:
        with terminals.server(command) as server:
            logged(server, "Uvicorn running on", 1)
            logged(server, "startup complete", WORKERS)
            assert [terminals.type(POST), terminals.type(POST)] == ["1", "2"]

    with terminals.server(with_store) as server:
        log = logged(server, "startup complete", WORKERS)
        assert terminals.type(POST) == "3"
        (tmp_path / "views.py").write_text(COUNTER + block("docs/guide.md", "def read"))
        [parent] = re.findall(r"Started parent process \[(\d+)\]", log)
        os.kill(int(parent), signal.SIGHUP)
        logged(server, "Finished server process", WORKERS)
        assert terminals.type(block("docs/guide.md", "curl 127.0.0.1")) == "3"
        assert terminals.type(POST) == "4"
