"""The rules that every subcommand prints by, and the options that those of an agent share."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from gossip.cli import _options
from gossip.cli._output import NoAgent, Output, is_interactive, output

HEADINGS = ("NAME", "STATUS", "RTT", "TAGS")
ROWS = [
    ("db-1", "failed", "-", "role=db zone=b"),
    ("web\x1b[31m\n1", "alive", "0.6 ms", "role=web " + "x" * 80),
]


def test_in_a_pipe_nothing_is_cut_and_there_is_no_summary(
    capsys: pytest.CaptureFixture[str],
) -> None:
    out = Output()
    out.table(HEADINGS, ROWS, right="RTT")
    out.summary("2 members")
    assert capsys.readouterr().out.splitlines() == [
        "NAME            STATUS     RTT  TAGS",
        "db-1            failed       -  role=db zone=b",
        r"web\x1b[31m\n1  alive   0.6 ms  role=web " + "x" * 80,
    ]


def test_a_terminal_gets_colours_where_somebody_is_needed_and_only_the_last_column_is_cut(
    capsys: pytest.CaptureFixture[str],
) -> None:
    out = Output(width=60, color=True)
    out.table(HEADINGS, ROWS, right="RTT")
    out.summary("2 members")
    lines = capsys.readouterr().out.splitlines()
    assert "\x1b[31mfailed\x1b[0m" in lines[1]
    assert "\x1b" not in lines[2]
    assert len(lines[2]) == 60
    assert lines[2].endswith("x…")
    assert lines[3] == "2 members"


def test_a_letter_of_two_cells_leaves_the_columns_straight(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Output().table(("NAME", "TAGS"), [("日本", "a"), ("db-1", "b")])
    assert capsys.readouterr().out == "NAME  TAGS\n日本  a\ndb-1  b\n"


@click.command()
@_options.rpc
@output
def asking(rpc: _options.Rpc, out: Output) -> None:
    if rpc.auth == "wrong":
        raise NoAgent("the agent refused the key")
    out.json({"address": rpc.address, "auth": rpc.auth, "json": out.as_json})


def ask(*arguments: str, **environment: str) -> object:
    done = CliRunner(env=environment).invoke(asking, arguments, catch_exceptions=False)
    return json.loads(done.stdout) if done.exit_code == 0 else done.exit_code


def test_where_the_agent_is_comes_from_options_then_ours_then_serf_s_environment(
    tmp_path: Path,
) -> None:
    serf = {"SERF_RPC_ADDR": "127.0.0.3:1", "SERF_RPC_AUTH": "serf"}
    ours = serf | {"GOSSIP_RPC_ADDR": "127.0.0.2:1", "GOSSIP_RPC_AUTH": "ours"}
    key = tmp_path / "auth"
    key.write_bytes(b"\xef\xbb\xbfsecret\r\n")
    given = ("--rpc-addr", "127.0.0.1:1", "--rpc-auth-file", str(key), "--format", "json")
    assert ask() == {"address": "127.0.0.1:7373", "auth": None, "json": False}
    assert ask(**serf) == {"address": "127.0.0.3:1", "auth": "serf", "json": False}
    assert ask(**ours) == {"address": "127.0.0.2:1", "auth": "ours", "json": False}
    assert ask(*given, **ours) == {"address": "127.0.0.1:1", "auth": "secret", "json": True}


def test_no_agent_is_exit_code_3() -> None:
    assert ask(GOSSIP_RPC_AUTH="wrong") == 3


@pytest.mark.parametrize("redirected", [None, "stdin", "stderr"])
def test_a_command_may_ask_only_if_input_and_errors_are_at_a_terminal(monkeypatch, redirected):
    for name in "stdin", "stderr":
        monkeypatch.setattr(f"sys.{name}", SimpleNamespace(isatty=lambda n=name: n != redirected))
    assert is_interactive() == (redirected is None)
