"""The commands that work beside a pool of programs, where no agent runs."""

from __future__ import annotations

import asyncio
import json
import socket
from contextlib import suppress
from itertools import combinations

import pytest
from click.testing import CliRunner

import gossip
from gossip._admin import worker_findings
from gossip._runtime.remote import records_request
from gossip.catalog import Services
from gossip.cli import _agentless_fallback
from gossip.cli._agentless_fallback import LocalPool
from gossip.cli._options import Rpc
from gossip.cli.main import main
from gossip.cli.top import app as screen
from gossip.cli.top import without_agent as polling
from tests.support import rpc_agents as agents
from tests.support.nodes import QUICK, own_loopback, serf_node
from tests.support.signing_agents import POOL, secret
from tests.support.waiting import until

from .top_screen import running, shows

pytestmark = pytest.mark.sockets(runs=1)


COMMANDS = [["members"], ["why", "a"], ["doctor"]]


@pytest.fixture
def bind(monkeypatch) -> str:
    """The `bind` of all workers, as their environment has it."""
    with socket.create_server((own_loopback(), 0)) as free:
        text = "{}:{} or free".format(*free.getsockname())
    monkeypatch.setenv("GOSSIP_BIND", text)
    for name in "GOSSIP_RPC_ADDR", "SERF_RPC_ADDR", "GOSSIP_KEY", "GOSSIP_KEY_FILE", "GOSSIP_LABEL":
        monkeypatch.delenv(name, raising=False)
    return text


async def run(command, *arguments, agent_at=None):
    """agent_at: the default address of the agent; without it, one where nothing listens."""
    defaults = {command: {"rpc_addr": str(agent_at or f"{own_loopback()}:1")}}
    invoke = CliRunner().invoke
    return await asyncio.to_thread(invoke, main, [command, *arguments], default_map=defaults)


async def statuses(*arguments):
    done = await run("members", "--format=json", *arguments)
    assert done.exit_code == 0, done.stderr
    return {row["name"]: row["status"] for row in json.loads(done.stdout)["members"]}


async def test_a_healthy_pool_is_shown_and_notices_nothing(bind, caplog):
    async with serf_node("a", bind=bind) as a, serf_node("b", bind=bind) as b:
        await a.wait_for(2)
        caplog.clear()
        assert await statuses() == {"a": "alive", "b": "alive"}
        why, doctor = await run("why", "b"), await run("doctor")
        assert (why.exit_code, why.stdout) == (0, f"b ({b.address}) is alive\n")
        assert why.stderr.startswith(f"Asked the node at {own_loopback()}:")
        assert (doctor.exit_code, ", 2 paths, " in doctor.stdout) == (0, True)
        for command in "why", "doctor":
            unknown = await run(command, "nobody")
            assert (unknown.exit_code, "is called nobody" in unknown.stderr) == (1, True)
        assert [(len(each.members()), [*each.problems()]) for each in (a, b)] == [(2, [])] * 2
        assert not caplog.records


async def test_a_failed_member_is_explained(bind):
    own = f"{own_loopback()}:0"  # on 127.0.0.1, another test could take the port after the close
    async with serf_node("a", bind=bind, **QUICK) as a, serf_node("b", a, bind=own) as b:
        await a.wait_for(2)
        await b.close()
        await until(lambda: a.member("b").status == "failed")
        why, doctor = await run("why", "b"), await run("doctor")
    assert (why.exit_code, "Its process is gone" in why.stdout) == (1, True)
    assert why.stdout.endswith("force-leave b (that command needs an agent)\n")
    assert (doctor.exit_code, "1 of 2 members failed: b" in doctor.stdout) == (1, True)


async def test_a_member_that_counts_as_alive_but_does_not_answer_is_a_fault(bind):
    unaware = {"crash_evidence": False, "probe_interval": 600}
    async with serf_node("a", bind=bind, **unaware) as a, serf_node("b", a) as b:
        await a.wait_for(2)
        lost = f"TCP from here to {b.address}: refused"
        await b.close()
        for done in await run("why", "b"), await run("doctor"):
            assert (done.exit_code, lost in done.stdout) == (1, True)
        assert (await run("doctor", "a")).exit_code == 0


async def test_a_worker_on_a_free_port_is_found_after_the_first_has_ended(bind):
    async with serf_node("a", bind=bind) as a, serf_node("b", bind=bind):
        await a.close()
        assert (await statuses())["b"] == "alive"


async def test_a_forgotten_label_is_named_when_no_worker_has_the_port(bind):
    async with serf_node("a", bind=bind) as a, serf_node("b", bind=bind, label="shop"):
        await a.close()
        done = await run("members")
        assert (done.exit_code, "check GOSSIP_LABEL" in done.stderr) == (3, True)


async def test_key_and_label_come_from_options_or_the_environment(bind, tmp_path, monkeypatch):
    file = str(secret(tmp_path, "key", POOL))
    async with serf_node("a", bind=bind, key=POOL, label="shop"):
        for given, missing in ([], "--label"), (["--label", "shop"], "--key-file"):
            refused = await run("members", *given)
            assert (refused.exit_code, f"pool with {missing}" in refused.stderr) == (3, True)
        for command in COMMANDS:
            assert (await run(*command, "--label", "shop", "--key-file", file)).exit_code == 0
        monkeypatch.setenv("GOSSIP_LABEL", "shop")
        monkeypatch.setenv("GOSSIP_KEY_FILE", file)
        assert await statuses() == {"a": "alive"}


@pytest.mark.parametrize("given", [[], ["--label", "shop"]], ids=["label", "key"])
async def test_a_missing_label_or_key_is_reported_without_other_advice(bind, given):
    async with serf_node("a", bind=bind, key=POOL, label="shop"):
        refused = await run("members", *given)
    assert refused.exit_code == 3
    assert "Also: no " not in refused.stderr


@pytest.mark.parametrize("command", COMMANDS, ids=lambda command: command[0])
async def test_no_node_takes_the_place_of_an_agent_that_is_meant(bind, command):
    async def fails(text, *arguments, **options):
        done = await run(*command, *arguments, **options)
        assert (done.exit_code, done.stdout, text in done.stderr) == (3, "", True)

    await fails("no agent at")
    async with agents.node("a", bind=bind):  # an agent whose RPC is off, or does not listen yet
        await fails("no agent at")
    async with serf_node("a", bind=bind), agents.agent(auth_key="secret") as server:
        await fails("no agent at", "--rpc-addr", f"{own_loopback()}:1")
        await fails("needs a key", agent_at=server.address)


@pytest.mark.slow
async def test_top_follows_the_pool_through_a_restart(bind, monkeypatch):
    monkeypatch.setattr(screen, "REDRAW_INTERVAL", 0.05)
    monkeypatch.setattr(polling, "POLL_SECONDS", 0.05)
    app = polling.LocalTop(Rpc("", None), LocalPool((), "", skip_agents=True))
    async with running(app) as pilot:
        async with serf_node("old", bind=bind):
            await shows(app, pilot, "table", ">old")
            for key, answer in ("enter", "It is alive."), ("d", "1 paths are open"):
                await pilot.press(key)
                await until(lambda: isinstance(app.screen, screen.ResultDialog))
                assert answer in app.screen._text
                await pilot.press("escape")
        await shows(app, pilot, "head", "; trying again")
        async with serf_node("new", bind=bind) as new:
            await shows(app, pilot, "news", "alive      new")
            assert len(new.members()) == 1


async def test_doctor_reports_the_problems_of_the_workers_once(bind):
    seed = f"{own_loopback(1)}:1"
    settings = {"bind": bind, "seeds": [seed]}
    async with serf_node("a", **settings), serf_node("b", **settings) as b:
        await until(b.problems)
        doctor = await run("doctor", "--format=json")
    (finding,) = json.loads(doctor.stdout)["findings"]
    assert (doctor.exit_code, finding["code"]) == (1, "seeds")
    assert finding["text"].startswith("a, b: no seed on another machine has answered")
    assert seed in finding["text"]


async def test_doctor_lists_what_it_could_not_check(bind):
    agent_only = "udp-in tcp-in advertise keys files disk key-file cert"
    async with serf_node("a", bind=bind):
        assert f"\n?    {agent_only}: not checked without an agent" in (await run("doctor")).stdout
    async with gossip.Memberlist("a", bind=bind):  # it sends no report
        found = json.loads((await run("doctor", "--format=json")).stdout)
    assert " ".join(found["unchecked"]) == f"kind name buffer late clock {agent_only}"


async def test_doctor_asks_a_local_node_that_advertises_a_wrong_address(bind, monkeypatch):
    name, wrong = socket.gethostname(), "127.0.0.9"
    monkeypatch.setattr(_agentless_fallback, "is_local", lambda host: host != wrong)
    async with serf_node(name, bind=bind, advertise=wrong) as worker:
        worker._driver.problems.note("advertise", name, "set GOSSIP_ADVERTISE")
        text = (await run("doctor")).stdout
    assert f"FAIL advertise {name}: set GOSSIP_ADVERTISE" in text
    assert f"FAIL tcp-out   {name}: TCP from here to {wrong}" in text
    assert "udp-in tcp-in keys files disk key-file cert: not checked" in text


async def test_doctor_does_not_ask_a_member_that_cannot_report_problems(bind):
    async with gossip.Memberlist("a", bind=bind) as a:
        messages = a.events(gossip.MessageReceived)
        assert (await run("doctor")).exit_code == 0
        await a.close()
        assert [each async for each in messages if isinstance(each, gossip.MessageReceived)] == []


async def test_a_wrong_key_of_an_earlier_run_is_a_warning_that_ends(bind, monkeypatch, tmp_path):
    (key_file := tmp_path / "key").write_text(gossip.encode_key(key := gossip.generate_key()))
    async with serf_node("a", bind=bind, key=key) as a:
        await run("doctor")
        await until(a.problems)
        doctor = await run("doctor", "--key-file", str(key_file))
        assert doctor.exit_code == 0
        assert "WARN key" in doctor.stdout
        assert "not known" not in doctor.stdout
        monkeypatch.setattr(worker_findings, "RESOLVED_AFTER_SECONDS", 0)
        assert "WARN" not in (await run("doctor", "--key-file", str(key_file))).stdout


@pytest.mark.usefixtures("bind")
async def test_the_firewall_rule_of_doctor_opens_the_whole_range(monkeypatch):
    async def no_answer(*_):
        return "no answer"

    monkeypatch.setenv("GOSSIP_BIND", ports := f"{own_loopback()}:7946-7977")
    monkeypatch.setattr("gossip.cli.doctor.seed.tcp_ping", no_answer)
    async with serf_node("a", bind=ports):
        assert "tcp dport 7946-7977 accept" in (await run("doctor")).stdout


async def test_services_are_listed_although_the_local_node_has_no_state(bind):
    async with (
        serf_node("a", bind=bind) as a,
        serf_node("b", a, state=True) as b,
        Services(b) as services,
    ):
        await a.wait_for(2)
        await services.register("web", port=80, tags=["v2"])
        await services.register("db", port=5432)
        await services.maintain("db", reason="a new disk")
        rows = [line.split() for line in (await run("services")).stdout.splitlines()]
        assert rows[-2:] == [["db", "0/1"], ["web", "1/1", "v2"]]
        assert "a new disk" in (await run("services", "db", "--seed", str(b.address))).stdout
        assert (await run("services", "wbe")).exit_code == 1


async def test_services_calls_a_failed_worker_an_agent_only_in_json(bind):
    async with (
        serf_node("a", bind=bind, state=True, **QUICK) as a,
        serf_node("b", a, bind=f"{own_loopback()}:0", state=True) as b,
        Services(a) as known,
        Services(b) as services,
    ):
        await services.register("web", port=80)
        await until(lambda: known.find("web"))
        await b.close()
        await until(lambda: a.member("b").status == "failed")
        table = await run("services", "web")
        as_json = await run("services", "web", "--format=json")
    assert "Member not live or unreachable" in table.stdout
    assert "Agent not live or unreachable" in as_json.stdout


async def test_services_fails_with_the_reason_if_no_node_has_state(bind):
    async with serf_node("a", bind=bind):
        done = await run("services")
    assert (done.exit_code, "it has no replicated state" in done.stderr) == (1, True)


def test_a_damaged_response_with_records_raises_only_value_errors():
    whole = b'\xf9{"members":[["a","127.0.0.1:1","alive",0,0]],"records":[["a","key","e30="]]}'
    assert records_request.decode_response(whole).records[0].value == b"{}"
    for start, end in combinations(range(len(whole) + 1), 2):
        for filler in b"", b"1", b"null", b"[]", b"{}":
            with suppress(ValueError):
                records_request.decode_response(whole[:start] + filler + whole[end:])
