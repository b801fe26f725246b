"""An agent whose rules are older than those of a proxy can forbid calls, but cannot allow any."""

from __future__ import annotations

import json
from contextlib import AsyncExitStack, asynccontextmanager

from gossip.catalog.intention_store import CHANGED, INTENTION
from tests.support.mesh_pool import agent, program, proxy, rule, url_of
from tests.support.nodes import own_loopback
from tests.support.waiting import until

from .helpers import refusal


@asynccontextmanager
async def proxy_after_restart():
    """Yields the proxy of `db`, which knows `deny evil`, and its agent, which has lost that."""
    async with AsyncExitStack() as stack:
        async with agent(http=f"{own_loopback()}:0") as first:
            await rule(first, "deny", "evil")
            local = await stack.enter_async_context(program())
            db = await stack.enter_async_context(proxy(first, "db", local=local))
            http = url_of(first).removeprefix("http://")
        async with agent(http=http, allows_all=False) as second:
            yield db, second


def learn_old_rules(at, **actions):
    """As from a member that was away while the newer rules were written."""
    shared = at.node.state.shared
    shared[CHANGED] = b"1"
    for source, action in actions.items():
        shared[f"{INTENTION}{source}/db"] = json.dumps({"Action": action}).encode()


async def test_its_deny_rules_count_and_its_allow_rules_do_not():
    async with proxy_after_restart() as (db, older):
        assert not refusal(db, "web")
        learn_old_rules(older, **{"evil.dc1": "allow", "web": "deny"})
        await until(lambda: refusal(db, "web"))
        assert "deny web to db" in refusal(db, "web")
        assert "deny evil to db" in refusal(db, "evil")
        assert not refusal(db, "other")
