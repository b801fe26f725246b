"""What `gossip app` and `gossip doctor` show of a function with `due`."""

import asyncio
import json
import re
import socket

import pytest
from click.testing import CliRunner

from gossip.cli.main import main
from tests.support.nodes import SECONDS_MAX, own_loopback, serf_node
from tests.support.site_workers import seats
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)


async def run(*arguments):
    defaults = {"doctor": {"rpc_addr": f"{own_loopback()}:1"}, "app": {"timeout": SECONDS_MAX}}
    invoke = CliRunner(catch_exceptions=False).invoke
    return (await asyncio.to_thread(invoke, main, arguments, default_map=defaults)).stdout


async def test_they_show_waiting_late_and_failing_entries(monkeypatch):
    with socket.create_server((own_loopback(), 0)) as free:
        bind = "{}:{} or free".format(*free.getsockname())
    monkeypatch.setenv("GOSSIP_BIND", bind)
    declared = seats()
    async with serf_node("a", bind=bind) as node, declared.app.run(node):
        await declared.hold.at_owner("waiting", 3000)
        await declared.hold.at_owner("secret", -3000)
        await until(node.problems)
        [app] = json.loads(await run("app", "--json"))["apps"]
        waiting, late = [await run("app", "--key", key) for key in ("waiting", "secret")]
        doctor = await run("doctor")
        await node.close()
    [timer] = app["timers"]
    assert timer.items() <= app["functions"][1].items()
    assert (timer["name"], timer["due_entries"], timer["due_failing"]) == ("release", 2, 1)
    assert 3000 <= timer["due_late_seconds"] < 3000 + SECONDS_MAX
    assert re.search(r"TIMER +WAITING +FAILING +LATE\nrelease +2 +1 +\d", waiting)
    assert re.search(r"release +a +has an entry; due in \d", waiting)
    assert re.search(r"release +a +has an entry; due for \d", late)
    assert re.search("WARN +function-error .*release has left 1 entry due", doctor)
    assert "secret" not in doctor + waiting
