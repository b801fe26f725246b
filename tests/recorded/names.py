"""The name that an agent without `--name` keeps in its data folder."""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from tests.support.processes import running

# The saved name has the host name in it.
PROGRAM = """
import runpy, socket
socket.gethostname = lambda: "recorded"
runpy.run_module("gossip", run_name="__main__")
"""


def name_of_agent(data_dir, packages):
    """Starts the agent on a free port, and kills it."""
    command = "env", "-u", "GOSSIP_NAME", f"PYTHONPATH={packages}", sys.executable, "-P", "-c"
    options = "--json", "--bind=127.0.0.1:0", "--serve=off", f"--data-dir={data_dir}"
    with running(*command, PROGRAM, "agent", *options) as agent:
        return json.loads(agent.stdout.readline())["member"]["name"]


def write(folder, packages):
    folder.mkdir()
    with tempfile.TemporaryDirectory() as data_dir:
        (folder / "expected").write_text(name_of_agent(data_dir, packages))
        shutil.copy(Path(data_dir, "name"), folder)


def check(folder, packages):
    assert name_of_agent(folder, packages) == (folder / "expected").read_text()
