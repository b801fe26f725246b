"""What an agent in a pod relies on: a cheap readiness probe, and a warning about an open RPC."""

import pytest

from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.settings import AgentConfig
from tests.support.catalog_nodes import node
from tests.support.http_client import ask

pytestmark = pytest.mark.sockets(runs=1)


@pytest.mark.parametrize("has_token", [False, True])
async def test_the_readiness_probe_needs_no_token_and_waits_for_the_pool(tmp_path, has_token):
    token = tmp_path / "token"
    token.touch(0o600)
    token.write_text("secret")
    async with node("a") as own:
        settings = AgentConfig(http="127.0.0.1:0", http_token_file=token if has_token else None)
        context = Context(own, settings)
        async with running(build(INNER_COMPONENTS, context)):
            address = context.servers["http"].address
            assert (await ask(address, "/ready")).status == 200
            assert (await ask(address, "catalog/nodes")).status == (403 if has_token else 200)
            context.must_stop_rollout = lambda: True
            assert (await ask(address, "/ready")).status == 503
            context.must_stop_rollout = context.ready = lambda: False
            assert (await ask(address, "/ready")).status == 503
