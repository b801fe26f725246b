"""`gossip agent` as a daemon: event handlers, reload, systemd, metrics, logs."""

from __future__ import annotations

import asyncio
import json
import os
import resource
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import ANY

import pytest
from click.testing import CliRunner

import gossip
from gossip.agent.components import event_handlers
from gossip.agent.components.event_handler_input import HandledEvent
from gossip.agent.components.event_handlers import EventHandlersComponent
from gossip.agent.components.tags_file import with_saved_tags
from gossip.agent.rejoin import rejoin_when_alone
from gossip.agent.settings import AgentConfig
from gossip.catalog import subprocesses
from gossip.cli.main import main
from gossip.rpc import Client
from tests.support.agent_process import PATIENCE, PROGRAM, agent, run
from tests.support.nodes import SLOW_ENOUGH, next_of, node, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


async def appears(path: Path, text: str = "") -> str:
    """The content of a file when it has this text."""
    await until(lambda: path.exists() and path.read_text() and text in path.read_text(), PATIENCE)
    return path.read_text()


def runs(pid: int) -> bool:
    """Whether a process runs; one that has ended may still wait for its parent."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


async def ends(pid: int) -> None:
    """Waits for the end of a process that was sent a signal."""
    await until(lambda: not runs(pid), PATIENCE)


@pytest.mark.slow
def test_a_handler_is_told_of_members_and_events_and_answers_a_query(tmp_path: Path) -> None:
    told = tmp_path / "told"
    note = f'echo "$SERF_EVENT $SERF_USER_EVENT $(cat)" >> {told}'

    async def scenario() -> None:
        async with (
            agent(
                *("--name", "a", "--event-handler", f"member-join,user:deploy={note}"),
                *("--event-handler", 'query:up=echo "up, $SERF_TAG_ROLE"; echo ignored >&2'),
                *("--tag", "role=web"),
            ) as a,
            serf_node("b") as b,
        ):
            await b.join(a.address)
            await appears(told, "b\t127.0.0.1")
            b.send_event("other", b"1")
            b.send_event("deploy", b"v7")
            said = await appears(told, "user deploy v7\n")
            assert "member-join  a\t127.0.0.1\tweb\trole=web\n" in said
            assert "other" not in said
            query = b.query("up", nodes=["a"], timeout=PATIENCE)
            answer = await anext(aiter(query))
            query.close()
            assert answer.payload == b"up, web\n"
            a.signal(signal.SIGTERM)
            assert await a.end() == (0, "")

    asyncio.run(scenario())


def test_an_agent_that_was_left_alone_calls_its_seeds_again() -> None:
    async def scenario() -> None:
        async with node("b") as b:
            place = str(b.address)
            a = await node("a", b, retry_join=0.02, heal_interval=86400).start()
            events = a.events(gossip.MemberLeft, gossip.MemberJoined)
            await next_of(events, gossip.MembersSnapshot)
            company = asyncio.create_task(rejoin_when_alone(a))
            await a.wait_for(2)
        await next_of(events, gossip.MemberLeft, member="b")
        async with node("c", bind=place):  # it knows nobody
            await next_of(events, gossip.MemberJoined, member="c")
        company.cancel()
        await a.close()

    asyncio.run(scenario())


DEPLOY = gossip.UserEvent("deploy", b"", 1, True)


def handle(
    command: str, *events: HandledEvent, timeout: float = PATIENCE, patience: float = PATIENCE
) -> None:
    """Runs a handler for events that come all at once, until it has done its work."""

    async def scenario() -> None:
        own = AgentConfig(event_handlers=[f"*={command}"], handler_timeout=timeout)
        a = SimpleNamespace(name="a", tags={})
        running = EventHandlersComponent(SimpleNamespace(node=a, config=own))
        for event in events:
            running.handle(event)
        await running.finish(patience)

    asyncio.run(scenario())


def test_a_handler_that_never_ends_is_ended_with_its_children(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    child = tmp_path / "child"
    handle(f"sleep 1000 & echo $! > {child}; wait", DEPLOY, timeout=3.0)
    assert "for user:deploy ran longer than 3 s and is stopped" in caplog.text
    asyncio.run(ends(int(child.read_text())))


def test_a_handler_that_writes_without_end_is_ended(caplog: pytest.LogCaptureFixture) -> None:
    handle("yes", DEPLOY)
    assert "for user:deploy wrote more than 1 MiB and is stopped" in caplog.text


@pytest.mark.parametrize("excess", [0, 1])
def test_a_handler_may_write_1_mib(caplog: pytest.LogCaptureFixture, excess: int) -> None:
    handle(f"head -c {(1 << 20) + excess} /dev/zero", DEPLOY)
    assert ("wrote more than 1 MiB" in caplog.text) == bool(excess)


def test_a_handler_that_fails_is_told_with_its_last_words(
    caplog: pytest.LogCaptureFixture,
) -> None:
    handle(r"printf 'no\033[31m disk\n' >&2; exit 3", DEPLOY)
    assert r"for user:deploy ended with exit code 3: no\x1b[31m disk" in caplog.text


def test_what_a_handler_leaves_in_the_background_goes_on(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subprocesses, "DRAIN_SECONDS", 0.01)
    child = tmp_path / "child"
    handle(f"sleep 1000 & echo $! > {child}", DEPLOY)
    assert caplog.text == ""
    os.kill(int(child.read_text()), signal.SIGKILL)


FIRST_PROCESS = """
import ctypes, os, pathlib, signal, subprocess, sys
from gossip.cli._pid1 import fork_init

PR_SET_CHILD_SUBREAPER = 36  # so it inherits orphans, as the first process does
assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
signal.alarm(30)
fork_init()
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
left = subprocess.run(["sh", "-c", "exit 0 & echo $!"], stdout=subprocess.PIPE).stdout
while pathlib.Path("/proc", left.decode().strip()).exists():
    pass
print("collected", flush=True)
signal.sigwait([signal.SIGTERM])
sys.exit(7)
"""


def test_the_first_process_of_a_container_collects_what_handlers_leave() -> None:
    command = [sys.executable, "-c", FIRST_PROCESS]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as first:
        assert first.stdout is not None
        assert first.stdout.readline() == "collected\n"
        first.terminate()
        assert first.wait(PATIENCE) == 7


def test_a_handler_does_not_get_the_secrets_of_the_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    told = tmp_path / "told"
    for name in ("GOSSIP_KEY", "GOSSIP_RPC_AUTH", "GOSSIP_RPC_ADDR"):
        monkeypatch.setenv(name, "given to the agent")
    handle(f"env > {told}", DEPLOY)
    lines = told.read_text().splitlines()
    assert [line for line in lines if "given" in line] == ["GOSSIP_RPC_ADDR=given to the agent"]


def test_members_to_whom_the_same_happens_are_collected_for_one_run(tmp_path: Path) -> None:
    told = tmp_path / "told"
    b, c = (gossip.Member(name, gossip.Address("127.0.0.1", 1)) for name in "bc")
    joined = gossip.MemberJoined
    events = joined(b), joined(c), joined(b), gossip.MemberLeft(b), joined(b)
    handle(f'echo "$SERF_EVENT" $(cut -f1) >> {told}', *events)
    assert told.read_text() == "member-join b c\nmember-leave b\nmember-join b\n"


def test_too_many_events_for_a_slow_handler_are_dropped_and_told(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(event_handlers, "QUEUE_MAX", 2)
    told = tmp_path / "told"
    events = (gossip.UserEvent("x", str(number).encode(), number, True) for number in range(5))
    handle(f"cat >> {told}", *events)
    assert told.read_text() == "0\n1\n"
    assert "is too slow: 2 events wait for it" in caplog.text
    assert "missed 3 events" in caplog.text


@pytest.mark.parametrize("excess", [0, 1])
def test_1024_events_may_wait_for_a_handler(caplog: pytest.LogCaptureFixture, excess: int) -> None:
    handle("true", *[DEPLOY] * (1024 + excess), patience=0)
    assert ("is too slow" in caplog.text) == bool(excess)


@contextmanager
def service_manager(folder: Path) -> Iterator[socket.socket]:
    """What systemd is to its services: a socket that hears of their states."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as heard:
        heard.bind(str(folder / "notify"))
        heard.settimeout(PATIENCE)
        yield heard


@pytest.mark.slow
def test_a_hangup_reads_the_files_again_and_systemd_is_told(tmp_path: Path) -> None:
    file = tmp_path / "agent.toml"

    async def scenario(heard: socket.socket) -> None:
        async def state() -> str:
            return (await asyncio.to_thread(heard.recv, 4096)).decode()

        async with (
            serf_node("b") as b,
            agent(
                *("--config-file", str(file), "--join", str(b.address)),
                NOTIFY_SOCKET=str(tmp_path / "notify"),
            ) as a,
        ):
            events = b.events(gossip.MemberUpdated)
            assert await state() == "READY=1"
            file.write_text(
                'name = "a"\nlabel = "x"\nleave_on_terminate = false\ntags = {role = "db"}'
            )
            a.signal(signal.SIGHUP)
            assert (await state()).startswith("RELOADING=1\nMONOTONIC_USEC=")
            assert await state() == "READY=1"
            updated = await next_of(events, gossip.MemberUpdated, member="a")
            assert updated.member.tags == {"role": "db"}
            file.write_text("tags = 3")
            a.signal(signal.SIGHUP)
            assert (await state()).startswith("RELOADING=1")
            assert await state() == "READY=1"
            a.signal(signal.SIGTERM)
            assert await state() == "STOPPING=1"
            code, errors = await a.end()
            assert code == 0
            first, second = errors.splitlines()
            assert first == "ERROR: restart the agent to apply the changes to: label"
            assert second.startswith("ERROR: the settings stay as they were: ")
            assert "agent.toml, line 1: tags: must be a dictionary of strings" in second

    file.write_text('name = "a"\ntags = {role = "web"}')
    with service_manager(tmp_path) as heard:
        asyncio.run(scenario(heard))


@pytest.mark.slow
async def test_a_reload_keeps_other_tags_and_says_if_a_token_cannot_be_read(tmp_path: Path) -> None:
    file, token = tmp_path / "agent.toml", tmp_path / "token"
    token.write_text("t")
    file.write_text(
        'name = "a"\nbind = "127.0.0.1:0"\nserve = false\nhttp = "127.0.0.1:0"\n'
        f'http_token_file = "{token}"\nrpc_addr = "127.0.0.1:0"'
    )
    async with agent("--config-file", str(file), "--log-level", "info") as a:
        assert a.process.stderr is not None
        line = ""
        async with asyncio.timeout(PATIENCE):
            while "commands are taken at " not in line:
                line = (await a.process.stderr.readline()).decode()
        async with Client(line.split()[-1]) as client:
            await client.set_tags({"zone": "b"})
            file.write_text(f'{file.read_text()}\ntags = {{role = "db"}}')
            await client.ask("reload")
            [member] = await client.members()
            assert member.tags == {"zone": "b", "role": "db"}  # the file says nothing of the zone
            token.write_text("")
            with pytest.raises(gossip.RequestError, match="a configuration file is invalid"):
                await client.ask("reload")


@pytest.mark.slow
def test_an_agent_that_shall_not_leave_fails_to_the_others() -> None:
    async def scenario() -> None:
        async with (
            serf_node("b", **SLOW_ENOUGH) as b,
            agent(
                *("--name", "a", "--join", str(b.address)),
                *("--leave-on-terminate", "false", "--serf"),
            ) as a,
        ):
            events = b.events(gossip.MemberFailed, gossip.MemberLeft)
            a.signal(signal.SIGTERM)
            assert await a.end() == (0, "")
            assert (await events.get(timeout=PATIENCE)) is not None  # the snapshot
            gone = await events.get(timeout=PATIENCE)
            assert isinstance(gone, gossip.MemberFailed)

    asyncio.run(scenario())


def read(url: str, **headers: str) -> bytes:
    request = urllib.request.Request(url, headers=headers)
    with urllib.request.urlopen(request, timeout=PATIENCE) as answer:
        found: bytes = answer.read()
    return found


@pytest.mark.slow
def test_metrics_are_served_and_logs_are_json() -> None:
    async def scenario() -> None:
        async with agent(
            *("--name", "a", "--metrics-addr", "127.0.0.1:0"),
            *("--log-level", "info", "--log-format", "json"),
        ) as a:
            assert a.process.stderr is not None
            lines = [json.loads(await a.process.stderr.readline()) for _ in range(2)]
            assert [line["level"] for line in lines] == ["info", "info"]
            assert lines[0]["message"].startswith("a: started at 127.0.0.1:")
            url = lines[1]["message"].removeprefix("metrics are served at ")
            assert b'gossip_members{status="alive"} 1.0' in await asyncio.to_thread(read, url)
            with pytest.raises(urllib.error.HTTPError, match="403") as refused:
                await asyncio.to_thread(read, url, Host="evil.example")  # a page of another site
            refused.value.close()
            a.signal(signal.SIGTERM)
            assert await a.end() == (0, "")

    asyncio.run(scenario())


@pytest.mark.slow
async def test_a_log_file_is_opened_anew_at_a_hangup(tmp_path: Path) -> None:
    log, old = tmp_path / "a.log", tmp_path / "a.log.1"
    async with agent("--name", "a", "--log-level", "info", "--log-file", str(log)) as a:
        assert " INFO: a: started at 127.0.0.1:" in await appears(log, "started at")
        log.rename(old)
        a.signal(signal.SIGHUP)
        assert "the settings were read again" in await appears(log, "read again")
        assert "read again" not in old.read_text()
        a.signal(signal.SIGTERM)
        assert await a.end() == (0, "")


async def test_a_log_file_that_cannot_be_opened_stops_the_start(tmp_path: Path) -> None:
    file = tmp_path / "agent.toml"
    file.write_text(f'log_file = "{tmp_path}/none/a.log"')
    done = CliRunner().invoke(main, ["agent", "--config-file", str(file)])
    [line] = done.stderr.splitlines()
    said = f"line 1: log_file: {tmp_path}/none/a.log cannot be opened: No such file or directory"
    assert (done.exit_code, line.endswith(said)) == (2, True)


@pytest.mark.slow
async def test_a_log_file_on_a_full_disk_is_told_once() -> None:
    async with agent("--name", "a", "--log-level", "info", "--log-file", "/dev/full") as a:
        a.signal(signal.SIGTERM)
        code, errors = await a.end()
    said = "ERROR: the log /dev/full cannot be written: No space left on device\n"
    assert (code, errors) == (0, said)


@pytest.mark.slow
@pytest.mark.parametrize("errors", ["2>&2", "2> /dev/full"])
async def test_an_agent_whose_output_is_on_a_full_disk_goes_on(tmp_path: Path, errors: str) -> None:
    log = tmp_path / "a.log"
    options = "--name a --bind 127.0.0.1:0 --serve off --http 127.0.0.1:0 --log-level info"
    line = f'exec "$@" agent {options} --log-file "$0" > /dev/full {errors}'
    a = await asyncio.create_subprocess_exec("sh", "-c", line, log, *PROGRAM)
    try:
        await appears(log, "events cannot be printed: No space left on device")
        a.send_signal(signal.SIGHUP)
        assert (await appears(log, "read again")).count("cannot be printed") == 1
    finally:
        with suppress(ProcessLookupError):
            a.kill()
        await a.wait()


@pytest.mark.slow
async def test_an_agent_ends_when_a_parent_closes_the_socket_that_serves_as_its_pipe():
    reader, output = socket.socketpair()
    reader.close()
    with output:
        options = "agent --name a --bind 127.0.0.1:0 --serve off"
        a = await asyncio.create_subprocess_exec(*PROGRAM, *options.split(), stdout=output)
    try:
        assert await a.wait() == 1
    finally:
        with suppress(ProcessLookupError):
            a.kill()
        await a.wait()


@pytest.mark.slow
async def test_an_agent_whose_journal_has_stopped_goes_on_and_ends_with_code_0(tmp_path):
    log = tmp_path / "a.log"
    options = "agent --name a --bind 127.0.0.1:0 --serve off --log-level info --log-file"
    journal, output = socket.socketpair()
    journal.close()
    with output:
        command = *PROGRAM, *options.split(), log
        buffered = os.environ | {"PYTHONUNBUFFERED": ""}
        a = await asyncio.create_subprocess_exec(
            *command, stdout=output, stderr=output, env=buffered
        )
    try:
        await appears(log, "events cannot be printed: Broken pipe")
        a.send_signal(signal.SIGHUP)
        await appears(log, "read again")
        a.terminate()
        assert await a.wait() == 0
    finally:
        with suppress(ProcessLookupError):
            a.kill()
        await a.wait()


@pytest.mark.slow
async def test_tags_of_commands_outlive_a_restart_and_those_of_settings_do_not(
    tmp_path: Path,
) -> None:
    file = tmp_path / "tags.json"

    @asynccontextmanager
    async def started(*options: str) -> AsyncIterator[tuple[Client, str]]:
        more = "--tags-file", str(file), "--rpc-addr", "127.0.0.1:0", "--log-level", "info"
        async with agent(*options, *more) as a:
            assert a.process.stderr is not None
            said = ""
            async with asyncio.timeout(PATIENCE):
                while "commands are taken at " not in said:
                    said += (await a.process.stderr.readline()).decode()
            async with Client(said.split()[-1]) as client:
                yield client, said
            a.signal(signal.SIGQUIT)
            assert await a.end() == (0, ANY)

    async with started("--tag", "role=web", "--tag", "old=1", "--coalesce") as (client, _):
        await client.set_tags({"zone": "b", "size": "2"})
        assert file.read_text() == '{\n  "size": "2",\n  "zone": "b"\n}'
    async with started("--tag", "role=db", "--tag", "size=3") as (client, _):
        [member] = await client.members()
        assert member.tags == {"role": "db", "size": "3", "zone": "b"}
    for damaged in "", "[1]", '{"a": 1}', json.dumps({"a": "x" * 600}):
        file.write_text(damaged)
        with pytest.raises(gossip.ConfigError, match="Repair or delete the file"):
            with_saved_tags(gossip.NodeConfig(tags={"role": "db"}), file)
    code, _, said = await run("agent", "--bind", "127.0.0.1:0", "--tags-file", str(file))
    assert (code, f"the tags in {file} cannot be used" in said) == (2, True)
    file.unlink()
    async with started() as (client, _):
        file.mkdir()
        with pytest.raises(gossip.RequestError, match="cannot be written"):
            await client.set_tags({"zone": "c"})


@pytest.mark.slow
def test_commands_are_taken_with_a_key_and_a_leave_ends_the_agent(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.write_text("secret\n")

    async def scenario() -> None:
        async with agent(
            *("--name", "a", "--log-level", "info", "--event-handler", "user:deploy=deploy.sh"),
            *("--rpc-addr", "127.0.0.1:0", "--rpc-auth-file", str(key)),
        ) as a:
            assert a.process.stderr is not None
            line = ""
            while "commands are taken at " not in line:
                line = (await a.process.stderr.readline()).decode()
            address = line.split()[-1]
            async with Client(address, auth_key="secret") as client:
                assert [member.name for member in await client.members()] == ["a"]
                assert (await client.stats())["event_handlers"] == {"user:deploy": "deploy.sh"}
                await client.leave()
            assert (await a.end())[0] == 0

    asyncio.run(scenario())


def test_commands_beyond_loopback_need_a_key() -> None:
    done = CliRunner().invoke(main, ["agent", "--rpc-addr", "0.0.0.0:0"])
    assert (done.exit_code, done.stdout) == (2, "")
    said = "Error: --rpc-addr: the RPC at 0.0.0.0:0 would be open to everybody"
    assert done.stderr.startswith(said)


def test_a_wrong_file_stops_the_start_with_exit_code_2(tmp_path: Path) -> None:
    file = tmp_path / "agent.toml"
    file.write_text("nam = 'a'")
    done = CliRunner().invoke(main, ["agent", "--config-file", str(file)])
    assert (done.exit_code, done.stdout) == (2, "")
    said = f"Error: {file}, line 1: nam: there is no such setting; did you mean name?\n"
    assert done.stderr == said


@pytest.mark.parametrize(("hard", "wanted"), [(4000, 4000), (100_000, 65536)])
async def test_an_agent_raises_its_soft_limit_of_open_files(hard: int, wanted: int) -> None:
    if resource.getrlimit(resource.RLIMIT_NOFILE)[1] < hard:
        pytest.skip("the hard limit of this machine is too low")
    limited = "sh", "-c", f'ulimit -Sn 1024; ulimit -Hn {hard}; exec "$@"', "sh"
    async with agent(begin=(*limited, *PROGRAM)) as a:
        assert resource.prlimit(a.process.pid, resource.RLIMIT_NOFILE) == (wanted, hard)
