"""What still works when keys have filled a pool's records."""

from contextlib import suppress

import pytest

import gossip
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.settings import AgentConfig
from gossip.catalog import Intention, intention_store
from tests.support.catalog_nodes import node
from tests.support.full_pool import fill
from tests.support.signing_agents import DENY, POOL, SERVICE, agent, rule, secret
from tests.support.wan_agents import LOOPBACK, Agent


@pytest.mark.parametrize("signed", [False, True])
async def test_a_full_pool_still_takes_denials_from_files_and_commands(signed, tmp_path, caplog):
    keys = {"service_key_file": secret(tmp_path, "key", SERVICE)} if signed else {}
    async with agent("a", **keys) as a:
        calls = a.context.calls
        calls.bootstrap = [Intention("*", "db", True), Intention("job", "db", True)]
        assert a.context.ready()
        changed_at = calls.store.time
        fill(a.node.state.shared)
        calls.bootstrap = [Intention("web", "db", False)]
        assert a.context.ready()
        assert (await a.ask(rule("job"), DENY)).status == 200
        assert [calls.decide(name, "db")[0] for name in ("web", "job", "api")] == [0, 0, 1]
        assert calls.store.time > changed_at
    assert "do not apply" not in caplog.text


async def test_the_reserve_for_intentions_is_bounded():
    async with agent("a") as a:
        state = a.node.state
        fill(state.shared)
        for number in range(intention_store.RESERVE_BYTES >> 19):
            with suppress(gossip.NoRoomError):
                state.shared[f"intention/web-{number}/db"] = bytes(512 * 1024)
        assert "intention/web-30/db" in state.shared
        with pytest.raises(gossip.NoRoomError):
            state.shared["intention/web/db"] = b""


async def test_a_nodes_own_records_leave_half_of_the_reserve_to_intentions():
    async with agent("a") as a:
        state = a.node.state
        fill(state.shared)
        state["intention/web/db"] = b"fits"
        for number in range(16):
            state.shared[f"intention/web-{number}/db"] = bytes(512 * 1024)
        with pytest.raises(gossip.NoRoomError):
            state["intention/web/db"] = b"does not"
        state.shared["intention/web/db"] = b"fits"


async def test_an_agent_starts_in_a_pool_that_keys_have_filled():
    async with node("a", key=POOL) as member:
        fill(member.state.shared)
        context = Context(member, AgentConfig(http=LOOPBACK, dns=None))
        async with running(build(INNER_COMPONENTS, context)):
            a = Agent(context)
            assert (await a.ask("agent/service/register", {"Name": "db"})).status == 200
            assert (await a.ask("kv/0", method="DELETE")).status == 200
