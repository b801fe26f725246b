"""The programs and commands of "Change your program", and the test of a deploy in testing.md."""

import json
import os
import re
import subprocess
import sys
from dataclasses import dataclass
from decimal import Decimal
from textwrap import indent

import pytest

import gossip
from tests.support.manual import block
from tests.support.nodes import serf_node

pytestmark = pytest.mark.slow


@dataclass
class Cart:
    total: float | Decimal


async def run(text, store, **totals):
    """Starts a worker with the functions of a block, and adds carts. Then it runs the block's last
    paragraph, and returns the variables of that."""
    shop = gossip.App("shop")
    carts = gossip.Entries[str, Cart]()

    @shop.function(handover=carts)
    async def add(user: str, total: float) -> None:
        carts[user] = Cart(total)

    functions, _, calls = text.rpartition("\n\n")
    names = {"shop": shop, "carts": carts, "Cart": Cart, "Decimal": Decimal}
    exec(f"{functions}\nasync def main():\n{indent(calls, ' ')} return locals()", names)
    async with serf_node("web-1", store=store) as node, shop.run(node):
        for user, total in totals.items():
            await add.at_owner(user, total)
        return await names["main"]()


@pytest.mark.sockets(runs=1)
async def test_converted_entries_are_saved(tmp_path):
    text = block("docs/deploys.md", "def convert")
    assert await run(text, tmp_path, alice=0.1) == {"converted": {"web-1": 1}}
    assert await run(text, tmp_path) == {"converted": {"web-1": 0}}


@pytest.mark.sockets(runs=1)
async def test_functions_and_commands_show_export_and_delete_entries(tmp_path):
    text, store = block("docs/deploys.md", "def forget"), tmp_path / "store"
    found = await run(text, store, alice=1.5, bob=2)
    assert found == {"cart": Cart(1.5), "parts": {"web-1": {"alice": Cart(1.5), "bob": Cart(2)}}}
    without_alice = {"cart": None, "parts": {"web-1": {"bob": Cart(2)}}}
    assert await run(text, store) == without_alice

    await run("pass\n", store, alice=3.5)
    script = f'gossip() {{ {sys.executable} -m gossip "$@"; }}\n'
    script += block("docs/deploys.md", "gossip store list")
    environment = os.environ | {"GOSSIP_STORE": str(store)}
    output = subprocess.check_output(["sh", "-ec", script], cwd=tmp_path, env=environment)
    shown = json.loads(output.splitlines()[-2])
    assert shown["entries"] == [{"key": "alice", "value": {"total": 3.5}}]
    assert len((tmp_path / "carts.jsonl").read_text().splitlines()) == 2
    assert await run(text, store) == without_alice


@pytest.mark.parametrize(("lines", "outcome"), [("str | bytes", "passed"), ("bytes", "failed")])
def test_the_test_of_a_deploy_fails_only_for_an_incompatible_version(pytester, lines, outcome):
    old = block("docs/functions.md", "FastAPI(")
    new = old.replace("list[str]", f"list[{lines}]")
    pytester.makepyfile(rooms_old=old, rooms=new, test_it=block("docs/testing.md", "rooms_old"))
    pytester.runpytest_subprocess("-p", "gossip.sim.plugin").assert_outcomes(**{outcome: 4})


def test_the_test_of_a_deploy_runs_the_recipe_whose_function_uses_its_node(pytester):
    rooms = block("docs/recipes/websocket-rooms.md", "FastAPI(")
    lines = block("docs/testing.md", "program.recent")
    test, replaced = re.subn(
        r"( +)assert await .*\n",
        lambda line: indent(lines, line[1]),
        block("docs/testing.md", "rooms_old"),
    )
    assert replaced == 1
    pytester.makepyfile(rooms_old=rooms, rooms=rooms, test_it=test)
    pytester.runpytest_subprocess("-p", "gossip.sim.plugin").assert_outcomes(passed=4)
