"""How the `gossip` command begins."""

from __future__ import annotations

import signal
import subprocess
import sys

import pytest
from click.testing import CliRunner

from gossip._util.packages import install_hint
from gossip.cli.main import main

PROGRAM = """
import signal, sys
from gossip_command import main

class Interruption:
    def find_spec(self, name, path=None, target=None):
        if name == "gossip":
            signal.raise_signal(signal.SIGINT)

sys.meta_path.insert(0, Interruption())
main()
"""


def test_an_interrupt_while_it_is_loaded_ends_it_without_a_word() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (-signal.SIGINT, "", "")


def test_a_wrong_command_is_told_the_right_one() -> None:
    done = CliRunner().invoke(main, ["member"])
    assert (done.exit_code, "no such command 'member'; did you mean members?" in done.stderr) == (
        2,
        True,
    )
    assert "did you mean" not in CliRunner().invoke(main, ["xyzzy"]).stderr


def test_seeds_with_commas_are_told_how_to_write_them() -> None:
    done = CliRunner().invoke(main, ["agent", "--join", "web-1, web-2:7947"])
    said = "Error: --join: give one seed per option: --join web-1 --join web-2:7947\n"
    assert (done.exit_code, done.stderr) == (2, said)


def test_without_textual_top_says_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "gossip.cli.top.app", raising=False)
    monkeypatch.setitem(sys.modules, "textual", None)
    done = CliRunner().invoke(main, ["top"])
    said = f"Error: gossip top needs textual: {install_hint('top')}\n"
    assert (done.exit_code, done.stderr) == (1, said)


def test_without_a_terminal_top_says_what_to_use() -> None:
    done = CliRunner().invoke(main, ["top", "--rpc-addr", "127.0.0.1:1"])
    said = "Error: gossip top needs a terminal; in a script, use `gossip members`\n"
    assert (done.exit_code, done.output) == (1, said)


@pytest.mark.parametrize("arguments", [["--help"], ["keygen"], ["decode", "--help"]])
@pytest.mark.parametrize("unbuffered", ["", "1"])
def test_output_that_cannot_be_written_is_one_line(arguments, unbuffered, monkeypatch) -> None:
    monkeypatch.setenv("PYTHONUNBUFFERED", unbuffered)
    with open("/dev/full", "w") as full:
        command = [sys.executable, "-m", "gossip", *arguments]
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, text=True)
    assert (done.returncode, done.stderr) == (1, "Error: No space left on device\n")


@pytest.mark.parametrize(
    ("room", "code", "error"), [(44, 1, "Error: File too large\n"), (45, 0, "")]
)
def test_unbuffered_output_that_is_cut_short_fails_the_command(tmp_path, room, code, error) -> None:
    with (tmp_path / "key").open("w") as file:
        command = ["prlimit", f"--fsize={room}", sys.executable, "-uBm", "gossip", "keygen"]
        done = subprocess.run(command, stdout=file, stderr=subprocess.PIPE, text=True)
    assert (done.returncode, done.stderr) == (code, error)
    assert (tmp_path / "key").stat().st_size == room


def test_help_lists_all_commands_and_loads_nothing_else() -> None:
    program = """
import sys
from click.testing import CliRunner
from gossip.cli.main import COMMANDS, main

shown = CliRunner().invoke(main, ["--help"]).stdout
print(all(f"  {name} " in shown for name in COMMANDS))
print(*(name for name in sys.modules if name.startswith("gossip.cli.")))
print("importlib.metadata" in sys.modules)
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "True\ngossip.cli.main\nFalse\n"


@pytest.mark.parametrize("command", ["kv", "members", "event"])
def test_a_short_command_imports_no_server_and_no_connections_between_members(command) -> None:
    program = f"import sys, gossip.cli.{command}; print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert not {"gossip.rpc.server", "gossip._link", "aiohttp"} & {*modules}
