"""An app that starts among many members which do not run it."""

import pytest

import gossip
from tests.support.call_counts import python_calls
from tests.support.invented_members import QUIET, alive, receive
from tests.support.nodes import serf_node
from tests.support.waiting import until


@pytest.mark.sockets
async def test_members_without_the_app_are_neither_decoded_nor_looked_up_one_by_one():
    app = gossip.App("app")

    @app.function()
    async def echo(key: str) -> str:
        return key

    async with serf_node("a", **QUIET) as node:
        receive(node, *(alive(number, id=str(number)) for number in range(600)))
        await until(lambda: not node._driver.core.waiting, every=0)
        with python_calls() as called:
            async with app.run(node):
                assert await echo.at_owner("key") == "key"
        assert called.count("announced_channels") < 50
        assert called.count("AppContext.runs_at") < 50
        await node.close()
