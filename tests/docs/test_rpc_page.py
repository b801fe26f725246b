"""The manual of commands: its program runs, and its commands exist."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

from gossip.cli.main import main
from tests.support.manual import block

pytestmark = pytest.mark.sockets


DOCS = Path(__file__).resolve().parents[2] / "docs"
PAGE = (DOCS / "commands.md").read_text()


@pytest.mark.slow
def test_the_program_runs() -> None:
    program = block("docs/commands.md", "asyncio.run")
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("['web-1']\nb'v7'\nweb-1\n", 0), done.stderr


def test_the_commands_and_their_options_exist() -> None:
    for line in re.findall(r"^gossip ([^#\n]*)", PAGE, re.M):
        name, *arguments = line.split()
        said = CliRunner().invoke(main, [name, "--help"])
        assert said.exit_code == 0, name
        assert all(each in said.stdout for each in arguments if each.startswith("--"))


def test_the_shell_completes_commands() -> None:
    asked = {"_GOSSIP_COMPLETE": "bash_complete", "COMP_WORDS": "gossip reach", "COMP_CWORD": "1"}
    command = [sys.executable, "-m", "gossip"]
    done = subprocess.run(command, env=os.environ | asked, capture_output=True, text=True)
    assert done.stdout == "plain,reachability\n"
