"""Success means that the work is done: tries the rows of `write_tables.py`."""

import os
import shutil
import sqlite3

import click
import pytest

from gossip._admin.commands import WRITE_COMMANDS
from gossip._io import limits
from gossip._runtime.storage.state_db import Database
from gossip.catalog.schema_validation import Severity
from gossip.cli.main import main
from gossip.rpc.wire import COMMANDS
from gossip.servers.http.routes import RAFT_ROUTES
from tests.agent.restartable_agent import RestartableAgent
from tests.agent.write_tables import IGNORED_PARTS, LOST_AFTER_A_KILL, SETUP, Like, Saved, Status
from tests.support.catalog_nodes import no_room

TRIED = [name for name, row in LOST_AFTER_A_KILL.items() if isinstance(row, Saved)]
SAVED = [name for name in TRIED if not isinstance(LOST_AFTER_A_KILL[name], Status)]
on_sockets = pytest.mark.sockets(runs=1)


def subcommands(command, name="gossip"):
    if not isinstance(command, click.Group):
        return [name]
    inner = {each: command.get_command(None, each) for each in command.list_commands(None)}
    return [found for each in inner for found in subcommands(inner[each], f"{name} {each}")]


def test_each_route_and_command_says_what_a_kill_loses():
    routes = {f"{method} {path}" for path in RAFT_ROUTES for method in RAFT_ROUTES[path]}
    names = {name for name in routes if not name.startswith("GET")} - {"PUT gossip/"}
    names |= {f"PUT gossip/{name}" for name in WRITE_COMMANDS}
    names |= {f"rpc {name}" for name in COMMANDS} | {*subcommands(main)}
    assert LOST_AFTER_A_KILL.keys() == names
    like = [row for row in LOST_AFTER_A_KILL.values() if isinstance(row, Like)]
    assert {name for row in like for name in row.rows} <= names


def test_each_that_changes_something_says_what_it_ignores():
    rows = LOST_AFTER_A_KILL.items()
    own = {name for name, row in rows if row is not None and not isinstance(row, Like)}
    assert IGNORED_PARTS.keys() == own | {"PUT agent/check/warn/"}


def idle_fields(schema):
    for field in schema.values():
        form = field.form[0] if isinstance(field.form, list) else field.form
        if isinstance(form, dict):
            yield from idle_fields(form)
        elif form is None and field.severity is Severity.WARNING:
            yield field.name


def test_the_table_has_each_field_that_only_logs_a_warning():
    for name, row in IGNORED_PARTS.items():
        assert {*idle_fields(row.schema or {})} == {*row.fields.split()}, name


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "STATE_FILE_PAUSE", 3600)  # only a request makes it write
    return lambda folder="data": RestartableAgent(tmp_path, data_dir=tmp_path / folder)


async def set_up(agent):
    for path, body in SETUP:
        assert (await agent.ask(path, body)).status == 200
    return contents(agent)


def contents(agent):
    catalog = agent.context.catalog
    checks = {id: check.status for id, check in catalog.own_checks.items()}
    return dict(agent.node.state.shared.items()), sorted(catalog.own), checks


async def send(agent, name, more=None, **headers):
    (method, path), row = name.split(), LOST_AFTER_A_KILL[name]
    path, body = path + row.rest, row.body
    if isinstance(more, str):
        path += ("&" if "?" in path else "?") + more
    elif more:
        body = body | more
    return await agent.ask(path, body, method=method, **headers)


@on_sockets
@pytest.mark.parametrize("name", TRIED)
async def test_the_files_have_the_change_at_the_moment_of_the_answer(start, tmp_path, name):
    async with start() as agent:
        before = await set_up(agent)
        assert (await send(agent, name)).status == 200
        shutil.copytree(tmp_path / "data", tmp_path / "copy")
        after = contents(agent)
    async with start("copy") as agent:
        assert contents(agent) == after != before


@on_sockets
async def test_an_agent_that_lacks_a_data_dir_refuses_them_and_changes_nothing(start):
    async with start() as agent:
        before = await set_up(agent)
        agent.context.lacks_data_dir = True
        for name in SAVED:
            reply = await send(agent, name)
            assert (reply.status, "--data-dir" in reply.text) == (500, True), name
        assert contents(agent) == before
        assert (await agent.ask("kv/old?raw")).body == b"1"


@on_sockets
@pytest.mark.parametrize("name", SAVED)
async def test_a_disk_that_fails_gives_an_error(start, monkeypatch, name):
    def fail(*_):
        raise sqlite3.OperationalError("disk I/O error")

    async with start() as agent:
        await set_up(agent)
        with monkeypatch.context() as patched:
            patched.setattr(Database, "write", fail)
            patched.setattr(os, "fsync", no_room)
            reply = await send(agent, name)
        assert (reply.status, "a restart may undo" in reply.text) == (500, True)


@on_sockets
async def test_a_failed_write_of_a_registration_fails_until_it_is_made_up_for(
    start, tmp_path, monkeypatch
):
    async with start() as agent:
        await set_up(agent)
        await send(agent, "PUT agent/maintenance")
        with monkeypatch.context() as patched:
            patched.setattr(os, "replace", no_room)
            for _ in range(2):  # the second finds nothing to change
                assert (await agent.ask("agent/maintenance?enable=false", b"")).status == 500
        assert (await agent.ask("agent/maintenance?enable=false", b"")).status == 200
        await agent.restart()
        assert "_node_maintenance" not in agent.context.catalog.own_checks


@on_sockets
async def test_a_report_counts_and_succeeds_although_the_disk_fails(start, monkeypatch):
    async with start() as agent:
        await set_up(agent)
        monkeypatch.setattr(os, "fsync", no_room)
        assert (await send(agent, "PUT agent/check/pass/")).status == 200
        assert agent.context.catalog.own_checks["up"].status == "passing"


@on_sockets
async def test_a_part_that_would_be_ignored_is_refused_and_changes_nothing(start):
    async with start() as agent:
        before = await set_up(agent)
        for name in TRIED:
            for part in "ns=team", *IGNORED_PARTS[name].refused:
                assert (await send(agent, name, part)).status in (400, 501), (name, part)
            assert (await send(agent, name, X_Consul_Partition="team")).status == 400
        assert contents(agent) == before
