"""The subcommands that ask an agent: what they print, and their exit codes."""

from __future__ import annotations

import asyncio
import errno
import json
import sys
import threading
from base64 import b64encode
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result

import gossip
from gossip._admin.doctor import CODES
from gossip.cli._output import Output
from gossip.cli._rpc_client import duration
from gossip.cli.main import main, to_click_exception
from gossip.cli.members import print_table, summary
from gossip.rpc import PoolMember, Server
from tests.support import nodes
from tests.support import rpc_agents as agents
from tests.support.waiting import repeat

pytestmark = pytest.mark.sockets(runs=1)


AUTH_KEY = "a key of the RPC"


@dataclass
class Pool:
    """web-1, whose agent is asked, and db-1, which answers the query `uptime`."""

    server: Server
    db: gossip.Node
    loop: asyncio.AbstractEventLoop

    def run(self, *arguments: str, **given: Any) -> Result:
        environment = {"GOSSIP_RPC_ADDR": str(self.server.address), "GOSSIP_RPC_AUTH": AUTH_KEY}
        return CliRunner(env=environment).invoke(main, arguments, **given)


async def answer(node: gossip.Node) -> None:
    async for event in node.events(gossip.QueryReceived):
        if isinstance(event, gossip.QueryReceived) and event.name == "uptime":
            event.respond(b"3 days\n")


@pytest.fixture(scope="module")
def pool() -> Iterator[Pool]:
    """In a thread of its own: a command has an event loop."""
    begun: list[Pool] = []
    ready, over = threading.Event(), asyncio.Event()

    async def live() -> None:
        key = gossip.generate_key()
        async with (
            agents.agent(tags={"role": "web"}, key=key, auth_key=AUTH_KEY) as server,
            agents.node("db-1", server.node, tags={"role": "db"}, key=key) as db,
        ):
            await server.node.wait_for(2)
            answering = asyncio.create_task(answer(db))
            begun.append(Pool(server, db, asyncio.get_running_loop()))
            ready.set()
            await over.wait()
            answering.cancel()

    thread = threading.Thread(target=asyncio.run, args=[live()])
    thread.start()
    assert ready.wait(30)
    yield begun[0]
    begun[0].loop.call_soon_threadsafe(over.set)
    thread.join()


def printed(result: Result, code: int = 0) -> list[str]:
    assert result.exit_code == code, result.output
    return result.stdout.splitlines()


def test_members_are_listed_and_filtered(pool: Pool) -> None:
    heading, db, web = printed(pool.run("members"))
    assert heading.split() == ["NAME", "ADDRESS", "STATUS", "SINCE", "RTT", "TAGS"]
    assert db.split()[:3] == ["db-1", str(pool.db.address), "alive"]
    assert web.split()[-1] == "role=web"
    assert len(printed(pool.run("members", "--tag", "role=d.", "--status", "alive"))) == 2
    assert len(printed(pool.run("members", "--name", "db"))) == 1, "it fits the whole name"
    (row,) = json.loads(pool.run("members", "--name", "db-.*", "--format", "json").stdout)[
        "members"
    ]
    assert row["name"] == "db-1"
    assert row["addr"] == str(pool.db.address)
    assert row["protocol"] == {"max": 5, "min": 2, "version": 5}
    assert pool.run("members", "--name", "(").exit_code == 2


def test_what_is_said_to_the_pool_is_counted(pool: Pool) -> None:
    assert printed(pool.run("event", "deploy", "v7")) == ["deploy sent, 2 bytes"]
    assert printed(pool.run("event", "deploy", "-", input="v8\n")) == ["deploy sent, 3 bytes"]
    answers = pool.run("query", "uptime", "--node", "db-1")
    assert printed(answers) == ["db-1  3 days"]
    lines = printed(pool.run("query", "uptime", "--tag", "role=db", "--format", "json"))
    told = [json.loads(line) for line in lines]
    assert {"type": "response", "node": "db-1", "payload": "3 days\n"} in told
    assert told[-1] == {"type": "done", "answers": 1, "acks": 1}
    for short in ("0.1", "100ms"):
        silent = pool.run("query", "load", "--timeout", short)
        assert (silent.stdout, silent.stderr) == ("", "0 of 2 answered\n")
    (reached,) = printed(pool.run("reachability"))
    assert reached.startswith("2 of 2 alive members answered, the last after ")


def test_tags_are_shown_and_changed(pool: Pool) -> None:
    assert printed(pool.run("tags")) == ["role=web"]
    assert printed(pool.run("tags", "zone=b", "old=x")) == ["old=x role=web zone=b"]
    assert printed(pool.run("tags", "zone-", "old-")) == ["role=web"]
    assert pool.run("tags", "nonsense").exit_code == 2


def test_keys_are_rotated_by_file_and_fingerprint(pool: Pool, tmp_path) -> None:
    heading, first = printed(pool.run("keys"))
    assert heading == "FINGERPRINT  HELD BY  ENCRYPTS WITH IT"
    old = first.split("  ")[0]
    assert first == f"{old}    2/2      2/2"
    path = tmp_path / "new.key"
    path.write_text(gossip.encode_key(gossip.generate_key()))
    lines = printed(pool.run("keys", "rotate", str(path)))
    new = lines[0].removeprefix("every member has ")
    assert lines[1:] == [f"every member encrypts with {new}", f"no member has {old} any more"]
    refused = pool.run("keys", "remove", new)
    assert refused.exit_code == 1
    assert "removing the primary key is not allowed" in refused.stderr
    assert list(json.loads(pool.run("keys", "--format", "json").stdout)["keys"]) == [new]
    assert "neither a file nor the fingerprint" in pool.run("keys", "use", "dead beef").stderr
    path.write_bytes(
        gossip.encode_key(gossip.generate_key()).encode("utf-8-sig")
    )  # as Notepad does
    assert len(printed(pool.run("keys", "install", str(path)))) == 1


def test_files_that_hold_no_key_are_named(pool: Pool, tmp_path) -> None:
    path = tmp_path / "picture"
    path.write_bytes(b"\x89PNG\xff")
    refused = pool.run("keys", "install", str(path))
    assert refused.stderr == f"Error: {path} is not UTF-8; save the file as UTF-8\n"
    refused = pool.run("members", "--rpc-auth-file", str(path))
    assert (
        refused.stderr == f"Error: --rpc-auth-file: {path} is not UTF-8; save the file as UTF-8\n"
    )
    path.write_bytes(b"x" * (2 << 20))
    refused = pool.run("keys", "install", str(path))
    assert refused.stderr == f"Error: {path}: it is far too large for a key or token\n"


def test_what_the_agent_says_of_itself(pool: Pool) -> None:
    first, second = printed(pool.run("info"))
    assert first.startswith(f"web-1 at {pool.server.node.address}, gossip ")
    assert first.endswith("health 0 (good), encrypted")
    assert second.startswith("2 members; queued: claims ")
    told = json.loads(pool.run("info", "--format", "json").stdout)
    assert told["gossip"]["members"]["alive"] == 2
    assert printed(pool.run("rtt", "web-1"))[0].startswith("web-1 <-> web-1  ")


def test_the_distance_to_an_unknown_member_is_no_matter_of_waiting(pool: Pool) -> None:
    for names in ("nobody",), ("web-1", "nobody"):
        refused = pool.run("rtt", *names)
        assert refused.stderr == "Error: no member is called nobody: see gossip members\n"


def test_a_file_is_named_before_what_is_wrong_with_it() -> None:
    lost = FileNotFoundError(errno.ENOENT, "No such file or directory", "/gone/keys")
    assert to_click_exception(lost).message == "/gone/keys: No such file or directory"


@pytest.mark.parametrize("group", ["kv", "snapshot"])
def test_the_list_of_commands_cuts_no_sentence(group: str) -> None:
    _, commands = CliRunner().invoke(main, [group, "--help"]).stdout.split("Commands:")
    assert "..." not in commands


def test_nothing_is_wrong_with_a_healthy_pool(pool: Pool) -> None:
    first, well = printed(pool.run("doctor"))
    assert first.startswith(f"web-1 at {pool.server.node.address}, 1 path, ")
    assert well.split() == ["ok", *CODES]
    assert printed(pool.run("doctor", "db-1"))[1] == well
    assert "no other living member is called web-9" in pool.run("doctor", "web-9").stderr
    [line] = printed(pool.run("why", "db-1"))
    assert line.startswith(f"db-1 ({pool.db.address}) is alive, for ")


async def test_a_bare_member_takes_the_commands_that_it_can_carry_out() -> None:
    async with nodes.node("x") as x, nodes.node("y", x) as y, Server(x, "127.0.0.1:0") as server:
        await x.wait_for(2)

        def run(*arguments: str) -> Result:
            asked = [*arguments, "--rpc-addr", str(server.address)]
            return CliRunner().invoke(main, asked)

        assert len(printed(await asyncio.to_thread(run, "members"))) == 3
        assert printed(await asyncio.to_thread(run, "info"))[0].startswith("x at 127.0.0.1:")
        assert " is alive, for " in printed(await asyncio.to_thread(run, "why", "y"))[-1]
        refused = await asyncio.to_thread(run, "event", "deploy")
        assert "a bare memberlist member, which cannot do that" in refused.stderr
        assert y.joined


@pytest.mark.slow
async def test_what_happens_is_printed_as_long_as_the_agent_runs() -> None:
    async with agents.agent() as server:
        command = (sys.executable, "-m", "gossip", "monitor", f"--rpc-addr={server.address}")
        pipe = asyncio.subprocess.PIPE
        monitor = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe)
        assert monitor.stdout is not None
        line = asyncio.create_task(monitor.stdout.readline())

        async def send() -> None:
            server.node.send_event("deploy", b"v7", coalesce=False)

        await repeat(send, until=line, every=0.2)  # the monitor does not say when it listens
        assert b" event      deploy 'v7' (time " in line.result()
        await server.close()
        _, errors = await monitor.communicate()
    assert (monitor.returncode, errors.count(b"\n")) == (3, 1)


def test_others_are_joined_and_given_up(pool: Pool) -> None:
    own = str(pool.server.node.address)
    assert printed(pool.run("join", "127.0.0.1:1", str(pool.db.address)))[0].endswith("refused")
    assert printed(pool.run("join", own), code=1) == [f"{own}  is the agent itself"]
    unknown = pool.run("force-leave", "nobody")
    assert (unknown.exit_code, "no member is called nobody" in unknown.stderr) == (1, True)
    assert printed(pool.run("force-leave", "db-1"), code=1)[0].startswith("db-1 is alive")


def test_without_an_agent_or_its_key_the_exit_code_is_3(pool: Pool) -> None:
    refused = pool.run("members", "--rpc-addr", "127.0.0.1:1")
    assert (refused.exit_code, refused.stdout) == (3, "")
    said = "no agent at 127.0.0.1:1: connection refused; start it with --rpc-addr 127.0.0.1:1"
    assert refused.stderr == f"Error: {said}\n"
    for auth, said in (("", "needs a key"), ("wrong", "refuses the key")):
        environment = {"GOSSIP_RPC_ADDR": str(pool.server.address), "GOSSIP_RPC_AUTH": auth}
        result = CliRunner(env=environment).invoke(main, ["members"])
        assert (result.exit_code, said in result.stderr) == (3, True)


def test_members_are_listed_without_an_agent(pool: Pool, tmp_path: Path) -> None:
    seed, key_file = str(pool.server.node.address), tmp_path / "pool.key"
    key = pool.server.node.keyring.primary or b""
    key_file.write_text(b64encode(key).decode())
    key_file.chmod(0o600)
    asked = ["members", "--seed", seed]
    heading, *rows = printed(CliRunner().invoke(main, [*asked, "--key-file", str(key_file)]))
    assert heading.split() == ["NAME", "ADDRESS", "STATUS", "TAGS"]
    assert [row.split()[::3] for row in rows] == [["db-1", "role=db"], ["web-1", "role=web"]]
    assert len(pool.server.node.members()) == 2  # who asked is none of them
    refused = CliRunner().invoke(main, asked)
    assert (refused.exit_code, "is encrypted" in refused.stderr) == (1, True)
    assert pool.run("members", "--label", "x").exit_code == 2


def row(name: str, host: str, status: gossip.Status, age: float, rtt: float | None, **tags: str):
    member = gossip.Member(name, gossip.Address(host, 7946), status=status, tags=tags)
    return PoolMember(member, age, rtt)


POOL = [
    row("db-3", "10.0.0.23", gossip.Status.FAILED, 870, None, role="db", zone="b"),
    row("web-4", "10.0.0.14", gossip.Status.SUSPECT, 2.5, 0.0006, role="web", zone="a"),
    row("web-1", "10.0.0.11", gossip.Status.ALIVE, 3 * 86400, None, role="web", zone="a"),
]


def test_the_table_of_members(capsys: pytest.CaptureFixture[str]) -> None:
    out = Output(width=80)
    print_table(POOL, out, ours=True)
    out.summary(summary(POOL, complete=True))
    assert capsys.readouterr().out.splitlines() == [
        "NAME   ADDRESS         STATUS    SINCE     RTT  TAGS",
        "db-3   10.0.0.23:7946  failed   14 min       -  role=db zone=b",
        "web-4  10.0.0.14:7946  suspect     2 s  0.6 ms  role=web zone=a",
        "web-1  10.0.0.11:7946  alive       3 d       -  role=web zone=a",
        "3 members: 1 alive, 1 failed, 1 suspect",
    ]


def test_a_hostile_name_spoils_no_line(capsys: pytest.CaptureFixture[str]) -> None:
    evil = "\x1b[31m\n" + "x" * 120
    rows = [*POOL, row(evil, "10.0.0.66", gossip.Status.ALIVE, 1, 0.1, note="\r\x07" + "y" * 200)]
    print_table(rows, Output(width=80), ours=True)
    lines = capsys.readouterr().out.splitlines()
    assert len(lines) == 5
    assert all(line.isprintable() for line in lines)
    assert "x" * 120 in lines[-1], "names are never cut"


@pytest.mark.parametrize(
    ("seconds", "said"),
    [(0.9, "0 s"), (59, "59 s"), (870, "14 min"), (7200, "2 h"), (300_000, "3 d")],
)
def test_durations(seconds: float, said: str) -> None:
    assert duration(seconds) == said
