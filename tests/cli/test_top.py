"""`gossip top`, driven without a terminal."""

from __future__ import annotations

import time

import pytest

import gossip
from gossip._admin.context import AdminContext
from gossip.catalog import TTL, Services
from gossip.cli._options import Rpc
from gossip.cli.top.view_model import View
from gossip.rpc import PoolMember, Server
from tests.support import rpc_agents as agents

pytest.importorskip("textual")

from textual.widgets import Static

from gossip.cli.top import app as screen
from gossip.cli.top.app import ResultDialog, Top

from .top_screen import running, shows, text_of

pytestmark = pytest.mark.sockets(runs=1)


@pytest.fixture(autouse=True)
def quick(monkeypatch) -> None:
    """Nobody looks at the screen."""
    for pause in ("REDRAW_INTERVAL", "RECONNECT_INTERVAL"):
        monkeypatch.setattr(screen, pause, 0.1)


def test_what_others_chose_moves_no_cursor() -> None:
    assert ResultDialog("db\x1b[2J is gone\nsaid web")._text == "db\\x1b[2J is gone\nsaid web"


def test_columns_that_a_serf_agent_cannot_fill_are_left_out() -> None:
    def headings(age: float | None) -> list[str]:
        view = View(agent="web-1")
        view.load([PoolMember(gossip.Member("web-1", gossip.Address("10.0.0.1", 7946)), age)])
        return view.table(80, 20).plain.splitlines()[0].split()

    assert headings(None) == ["NAME", "ADDRESS", "STATUS", "TAGS"]
    assert headings(3.0) == ["NAME", "ADDRESS", "STATUS", "SINCE", "RTT", "INC", "TAGS"]


@pytest.mark.slow
async def test_the_pool_is_watched_and_asked_about() -> None:
    async with agents.agent() as server:
        app = Top(Rpc(str(server.address), None))
        async with running(app) as pilot:
            await shows(app, pilot, "head", "web-1  1 member: 1 alive")
            async with agents.node("db-1", server.node, tags={"role": "db"}):
                await shows(app, pilot, "table", "db-1", "alive")
                await shows(app, pilot, "news", "joined     db-1")
            await shows(app, pilot, "table", "left")
            for width, height in ((60, 15), (200, 60), (80, 24)):
                await pilot.resize_terminal(width, height)
                while max(map(len, text_of(app, "table").splitlines())) > width:
                    await pilot.pause(0.05)  # it is drawn anew
                assert "db-1" in text_of(app, "table")
            await pilot.press("slash", *"db-1", "enter")
            await shows(app, pilot, "table", ">db-1")
            await pilot.press("enter")
            while not (isinstance(app.screen, ResultDialog) and app.screen.query(Static)):
                await pilot.pause(0.05)
            assert "It said goodbye." in str(app.screen.query_one(Static).render())
            await pilot.press("escape")
            while isinstance(app.screen, ResultDialog):
                await pilot.pause(0.05)
            await pilot.press("q")


async def test_keys_act_from_the_first_one_on_and_services_are_shown() -> None:
    async with (
        agents.node("web-1", state=True) as own,
        Services(own) as services,
        Server(own, "127.0.0.1:0", desk=AdminContext(own, services=services)) as server,
    ):
        await services.register("api", tags=["v2"])
        await services.register("db", check=TTL(60))
        app = Top(Rpc(str(server.address), None))
        async with running(app) as pilot:
            await shows(app, pilot, "services", "api", "1/1", "v2", "0/1")
            rows = [line.split()[0] for line in text_of(app, "services").splitlines()]
            assert rows == ["SERVICE", "db", "api"]
            await pilot.press("s")
            assert (app.view.sort, app.view.pattern) == ("name", "")
            await pilot.press("q")
            assert app.return_code == 0


async def test_an_agent_that_goes_is_called_again() -> None:
    async with agents.agent() as server:
        address = str(server.address)
        app = Top(Rpc(address, None))
        async with running(app) as pilot:
            await shows(app, pilot, "head", "web-1")
            await server.close()
            await shows(app, pilot, "head", f"{address}", "trying again")
            async with Server(server.node, address):
                await shows(app, pilot, "head", "web-1  1 member")


def test_thousands_of_members_take_little_work_while_nothing_happens() -> None:
    view = View(agent="web-1")
    tags = {"role": "web", "zone": "a"}
    view.load(
        [
            PoolMember(
                gossip.Member(f"web-{number}", gossip.Address("10.0.0.1", 7946), tags=tags),
                float(number),
                number / 1e6,
            )
            for number in range(5000)
        ]
    )
    view.table(80, 20)
    begun = time.process_time()
    for _ in range(20):  # ten seconds of the screen
        view.table(80, 20)
    assert time.process_time() - begun < 1.0, "a tenth of a core"
    view.move(10**9)
    lines = view.table(80, 20).plain.splitlines()
    assert len(lines) == 20
    assert lines[-1].startswith(">")
    assert all(len(line) <= 80 for line in lines)
