"""A member that has never had the data of its pool. Each loopback address is a machine."""

import asyncio
import sqlite3
from contextlib import AsyncExitStack, asynccontextmanager, closing
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

import gossip
from gossip._admin import commands
from gossip._io.seed_resolver import SeedError
from gossip._tls.spiffe import ServiceName
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.settings import AgentConfig
from gossip.catalog import Intentions, readiness
from gossip.catalog.readiness import PoolData
from gossip.cli import intention
from gossip.cli.main import main
from gossip.mesh import Mesh, agent_client
from tests.support.catalog_nodes import node, services
from tests.support.mesh_pool import KEY, program, proxy, rule
from tests.support.nodes import own_loopback, serf_node
from tests.support.waiting import SECONDS_MAX, until
from tests.support.wan_agents import LOOPBACK, Agent

pytestmark = pytest.mark.sockets

SEED, HERE = f"{own_loopback(1)}:7946", own_loopback(2)
NEW = {"bind": f"{HERE}:0", "seeds": [SEED], "key": KEY, "retry_join": 0.05}
CHECK = "connect/intentions/check?source=web&destination=db"


@pytest.fixture(autouse=True)
def machines(monkeypatch):
    monkeypatch.setattr(readiness, "is_loopback", lambda _: False)
    monkeypatch.setattr(readiness, "ALONE_SECONDS", 0.0)
    monkeypatch.setattr(readiness, "SYNC_SECONDS", 0.05)
    monkeypatch.setattr(readiness, "RESOLVE_SECONDS", 0.01)


def seed():
    return node("seed", bind=SEED, key=KEY)


@asynccontextmanager
async def agent(given=None, **fields):
    given = {"http": LOOPBACK} | (given or {})
    async with node("new", **NEW | fields) as member:
        context = Context(member, AgentConfig(**given), given=given)
        async with running(build(INNER_COMPONENTS, context)):
            yield Agent(context)


@asynccontextmanager
async def worker(name, *local):
    async with services(name, **NEW) as found:
        for each in local:
            await found.node.join(str(each.address))
        async with Mesh(found, "db") as mesh:
            yield mesh


def refusal(endpoint, caller="web"):
    names = ServiceName(caller, "dc1"), ServiceName("db", "dc1")
    return endpoint.authorizer.rules.denial_reason(*names)


async def answers(at):
    """The status of a missing key."""
    return (await at.ask("kv/missing")).status


async def test_nothing_is_reported_as_absent_before_a_sync_even_with_an_empty_pool(caplog):
    paths = (
        *("kv/x", "kv/?keys", "kv/x?recurse", "kv/x?index=1&wait=1ms", "health/service/x"),
        *("health/connect/x", "health/node/x", "catalog/services", "catalog/node/x"),
        *("catalog/node-services/x", "connect/intentions", "connect/intentions/some-id"),
        *("config/service-intentions/x", "gossip/services", "gossip/kv-get?key=x"),
    )
    async with agent() as new:
        for path in paths:
            reply = await new.ask(path)
            assert (reply.status, SEED in reply.text) == (500, True), (path, reply.text)
        assert (await new.ask("kv/x")).headers["x-consul-knownleader"] == "false"
        assert "list it among its own seeds" in (await new.ask("gossip/doctor")).text
        await until(lambda: "list it among its own seeds" in caplog.text)
        denied = await new.ask(CHECK)
        assert denied.json == {"Allowed": False}
        changed = asyncio.create_task(new.ask(f"{CHECK}&index={denied.index}"))
        async with seed() as far:
            Intentions(far).set("web", "db", allowed=True)
            assert (await changed).json == {"Allowed": True}
            await until(lambda: not new.context.not_synced())
            assert {(await new.ask(path)).status for path in paths} == {200, 404}
            assert "not synced" not in (await new.ask("gossip/doctor")).text


async def test_what_the_agent_has_is_served_without_a_known_leader():
    async with agent() as new:
        await new.ask("agent/service/register", {"Name": "web"})
        await new.ask("kv/list", b"[]")
        assert (await new.ask("/ready")).status == 200
        assert (await new.ask("agent/checks")).json == {}
        for path in "health/service/web", "kv/list?raw":
            reply = await new.ask(path)
            assert (reply.status, reply.headers["x-consul-knownleader"]) == (200, "false")
        async with seed():
            await until(lambda: not new.context.not_synced())
            assert (await new.ask("kv/list?raw")).headers["x-consul-knownleader"] == "true"


@pytest.mark.parametrize(("leader", "status"), [("", 500), ("other", 404)])
async def test_only_a_raft_group_with_a_leader_reports_a_missing_key(leader, status):
    async with agent() as new:
        keys = SimpleNamespace(read_encoded=AsyncMock(return_value=([], 1)))
        new.context.group = SimpleNamespace(kv=keys, status=SimpleNamespace(leader=leader))
        assert (await new.ask("kv/x?stale")).status == status


@pytest.mark.parametrize(
    "seeds",
    [[], [SEED, f"{HERE}:7946"], [SEED, f"{HERE}:7947"], [SEED, lambda: [SEED]]],
    ids=["none", "itself", "its machine", "a function"],
)
async def test_a_member_that_may_be_the_first_answers_as_a_pool(seeds):
    async with agent(seeds=seeds, bind=f"{HERE}:7946") as first:
        assert await answers(first) == 404


async def test_a_name_counts_from_the_time_at_which_it_resolves(monkeypatch):
    resolve = AsyncMock(side_effect=SeedError("no such name"))
    resolve.return_value = [gossip.Address.parse(SEED)]
    monkeypatch.setattr(readiness, "resolve", resolve)
    async with agent() as new:
        assert await answers(new) == 404
        resolve.side_effect = None
        await until(new.context.not_synced)
        resolve.side_effect, calls = SeedError("no name server"), resolve.call_count
        await until(lambda: resolve.call_count > calls)
        assert await answers(new) == 500


async def test_a_seed_without_records_is_an_empty_pool():
    async with serf_node("seed", bind=SEED, key=KEY), agent() as new:
        assert await answers(new) == 404


async def test_a_state_file_counts_only_after_a_sync(tmp_path):
    file = tmp_path / "shared.db"
    for _ in range(2):
        async with agent(state_path=file) as new:
            assert await answers(new) == 500
    async with seed(), agent(state_path=file) as new:
        assert await answers(new) == 404
    for _ in range(2):
        async with agent(state_path=file) as new:
            assert await answers(new) == 404
            assert new.context.catalog._parts.readiness.state() is PoolData.CUT_OFF


@pytest.mark.parametrize("change", ["PRAGMA user_version = 0", "UPDATE written SET at = at - 1"])
async def test_a_state_file_counts_if_an_older_release_made_it_or_wrote_last(tmp_path, change):
    async with agent(state_path=tmp_path / "db"):
        pass
    with closing(sqlite3.connect(tmp_path / "db")) as file, file:
        file.execute(change)
    async with agent(state_path=tmp_path / "db") as new:
        assert await answers(new) == 404


async def test_new_workers_of_one_machine_refuse_until_they_have_the_rules():
    async with worker("one") as one, worker("two", one.services.node) as two:
        assert two.services.ready
        assert refusal(two._endpoint)

        def has_rules():
            two._local_credentials.refresh()
            assert refusal(two._endpoint, "evil")
            return not refusal(two._endpoint)

        async with node("far", bind=f"{own_loopback()}:0", key=KEY) as far:
            Intentions(far).set("evil", "db", allowed=False)
            Intentions(far).set("*", "db", allowed=True)
            await asyncio.gather(
                far.join(str(one.services.node.address)), until(has_rules, every=0)
            )


async def test_the_owner_of_a_shared_port_does_not_count_as_a_seed():
    settings = NEW | {"bind": f"{HERE}:7946-7950"}
    async with node("one", **settings), services("two", **settings) as two, Mesh(two, "db"):
        assert two.node.address.port != 7946
        assert two._parts.readiness.is_not_synced()
        assert f"its seeds ({SEED})" in two._parts.readiness.explanation


async def test_a_worker_takes_the_sync_of_its_predecessor_while_the_seed_is_away():
    async with AsyncExitStack() as stack:
        async with seed() as far:
            Intentions(far).set("evil", "db", allowed=False)
            Intentions(far).set("*", "db", allowed=True)
            last = await stack.enter_async_context(node("old", **NEW))
        for name in "second", "third":
            new = await stack.enter_async_context(worker(name, last))
            await until(lambda new=new: not refusal(new._endpoint))
            assert "deny evil" in refusal(new._endpoint, "evil")
            await last.leave()
            last = new.services.node


async def test_a_new_proxy_starts_and_allows_only_what_a_known_rule_allows():
    async with agent() as new, program() as local, proxy(new, "db", "cache", local=local) as db:
        await rule(new, "allow")
        await until(lambda: not refusal(db.endpoint))
        assert refusal(db.endpoint, "other")
        async with seed() as far:
            Intentions(far).set("other", "db", allowed=True)
            await until(lambda: not refusal(db.endpoint, "other"))


async def test_a_running_proxy_keeps_its_rules_when_its_agent_loses_them(caplog):
    http = {"http": f"{HERE}:8500"}
    async with AsyncExitStack() as stack, program() as local:
        async with seed(), agent(http) as first:
            await rule(first, "deny", "evil")
            await rule(first, "allow", "*")
            db = await stack.enter_async_context(proxy(first, "db", local=local))
        async with agent(http):
            await until(lambda: "rules are older" in caplog.text)
            assert refusal(db.endpoint, "evil")
            assert not refusal(db.endpoint)


async def test_a_proxy_recovers_when_its_critical_service_is_deregistered():
    async def until_checks_show(text):
        async with asyncio.timeout(SECONDS_MAX):
            while text not in (await new.ask("agent/checks")).text:
                await asyncio.sleep(0)

    async with agent() as new, program() as local:
        service = {"Name": "db", "Port": local.port, "Check": {"TTL": "1h"}}
        await new.ask("agent/service/register", service)
        async with proxy(new, "db", local=local):
            await until_checks_show("is critical")
            await new.ask("agent/service/deregister/db", b"")
            await until_checks_show("passing")


async def test_the_command_creates_an_intention_that_may_replace_an_unknown_one():
    async with agent({"http": f"{HERE}:8500"}) as new:
        words = "create", "--replace", "web", "db", "--http", f"{HERE}:8500"
        result = await asyncio.to_thread(CliRunner().invoke, intention.command, words)
        assert result.exit_code == 0, result.exception
        assert (await new.ask(CHECK)).json["Allowed"]


@pytest.mark.parametrize("verb", ["export", "list"])
async def test_an_export_fails_until_the_agent_has_synced(verb):
    async def export():
        words = verb, "--rpc-addr", f"{HERE}:7373"
        return await asyncio.to_thread(CliRunner().invoke, main, ["kv", *words])

    async with agent({"rpc_addr": f"{HERE}:7373"}) as new:
        await new.ask("kv/x", b"1")
        failed = await export()
        assert (failed.exit_code, failed.stdout, "not synced yet" in failed.stderr) == (1, "", True)
        async with seed():
            await until(lambda: not new.context.not_synced())
            done = await export()
            assert (done.exit_code, "x" in done.stdout, done.stderr) == (0, True, "")


async def test_a_lookup_before_the_join_names_the_seeds(monkeypatch):
    monkeypatch.setattr(readiness, "ALONE_SECONDS", 3600.0)
    async with agent() as new:
        text = (await new.ask("kv/x")).text
    assert text.startswith("not joined yet")
    assert SEED in text
    assert "snapshot" not in text


async def test_doctor_reports_a_dead_seed_and_the_missing_sync_as_one_finding(monkeypatch):
    dead = gossip.Problem(0.0, "seeds", "", "connection refused")
    monkeypatch.setattr(gossip.Node, "problems", lambda _: [dead])
    async with agent() as new:
        findings = (await commands.doctor(new.context))["findings"]
    (text,) = [each["text"] for each in findings if "--seed" in each["text"]]
    assert "connection refused; not synced yet" in text


async def test_a_watch_warns_once_while_other_watches_succeed(monkeypatch, caplog):
    monkeypatch.setattr(agent_client, "RETRY_SECONDS", 0.01)
    client, refused, changes = agent_client.AgentClient(f"{HERE}:8500"), [], []
    async with AsyncExitStack() as stack:
        async with agent({"http": f"{HERE}:8500"}) as new:
            stack.push_async_callback(client.close)
            await client.watch({"kv/missing": refused.append}, 0, or_empty=True, is_local=True)
            client.watch_in_background("kv/x", changes.append)
            for value in b"1", b"2", b"3":
                changes.clear()
                await new.ask("kv/x", value)
                await until(lambda: changes)
                refused.clear()
                await until(lambda: refused)
            assert caplog.text.count("keeping the last known data") == 1
        await until(lambda: caplog.text.count("keeping the last known data") > 1)
