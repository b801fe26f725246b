"""A worker of a real server finds out whether it has a master."""

import os
import signal
import sys

import pytest

from tests.support.processes import need, running

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.slow]

PROGRAM = """
import os
from gossip._host.master import may_have_master

os.write(1, f"master: {may_have_master()}\\n".encode())

async def app(scope, receive, send):
    pass
"""


@pytest.mark.parametrize(
    ("command", "has_master"),
    [
        ("uvicorn --port 0", False),
        ("uvicorn --port 0 --workers 2", True),
        ("gunicorn --bind 127.0.0.1:0", True),
    ],
)
def test_only_the_child_of_a_server_has_a_master(command, has_master, tmp_path):
    need(command.split()[0])
    (tmp_path / "worker.py").write_text(PROGRAM)
    arguments = sys.executable, "-m", *command.split(), "worker:app"
    with running(*arguments, cwd=tmp_path, start_new_session=True) as server:
        line = server.stdout.readline()
        os.killpg(server.pid, signal.SIGKILL)
    assert line == f"master: {has_master}\n"
