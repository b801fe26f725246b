"""The rules of a pool of agent processes, after all of them have stopped."""

import signal
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import pytest

from tests.support import agent_process
from tests.support.agent_http import HTTP, QUICK, http_of
from tests.support.http_client import ask
from tests.support.signing_agents import ALLOW, DENY, MATCH, POOL, SERVICE, listed, rule, secret
from tests.support.waiting import until

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.slow]


@asynccontextmanager
async def pool(folder, options, *names):
    """Yields the HTTP addresses. The first agent is the seed, and SIGTERM stops all at once."""
    async with AsyncExitStack() as stack:
        agents = []
        for name in names:
            own = ["--name", name, "--data-dir", str(folder / name), *HTTP, *QUICK, *options]
            own += ["--join", agents[0].address] if agents else []
            agents.append(await stack.enter_async_context(agent_process.agent(*own)))
        yield [await http_of(each) for each in agents]
        for each in agents:
            each.signal(signal.SIGTERM)
        for each in agents:
            await each.end()


async def all_list(agents, rules):
    replies = [await ask(each, MATCH) for each in agents]
    return all(each.status == 200 and listed(each) == rules for each in replies)


@pytest.mark.parametrize("signed", [False, True])
async def test_rules_survive_a_stop_of_all_agents_and_reach_a_replaced_seed(tmp_path, signed):
    options = ["--key-file", str(secret(tmp_path, "pool.key", POOL))]
    if signed:
        options += ["--service-key-file", str(secret(tmp_path, "service.key", SERVICE))]
    async with pool(tmp_path, options, "a", "b", "c") as agents:
        await ask(agents[0], rule("*"), DENY)
        await ask(agents[0], rule("old"), ALLOW)
        await until(partial(all_list, agents, [("allow", "old"), ("deny", "*")]))

    latest = [("allow", "web"), ("deny", "*")]
    async with pool(tmp_path, options, "a", "b") as agents:  # `c` misses these changes
        await ask(agents[0], rule("old"), method="DELETE")
        await ask(agents[0], rule("web"), ALLOW)
        await until(partial(all_list, agents, latest))

    async with pool(tmp_path, options, "new", "c", "b") as agents:
        await until(partial(all_list, agents, latest))
