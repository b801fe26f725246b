"""The crash log in an agent's data folder."""

import time
from contextlib import asynccontextmanager

import pytest

import gossip
from gossip._serf.crash_log import Crash, Outcome, app_digest
from gossip.agent.component import Context
from gossip.agent.components import crash_file
from gossip.agent.settings import AgentConfig
from tests.support.catalog_nodes import no_room, node
from tests.support.waiting import until

SITE = app_digest("site")


@asynccontextmanager
async def log_in(folder):
    async with node("a") as member:
        context = Context(member, AgentConfig(data_dir=folder))
        async with crash_file.CrashFileComponent(context).running():
            yield context.crashes


def crash():
    return Crash(SITE, "w", gossip.Address("10.0.0.1", 1), 5, time.monotonic() - 100)


async def test_a_crash_is_saved_at_once_and_its_end_at_the_latest_at_the_stop(tmp_path):
    async with log_in(tmp_path) as log:
        log.add_names(["site"])
        log.add(saved := crash())
        await until((tmp_path / "crashes.json").exists)
        log.settle(saved)
    async with log_in(tmp_path) as log:
        [found] = log.of_app(SITE)
    assert (found.name, found.outcome, log.names) == ("w", Outcome.SETTLED, {SITE: "site"})
    assert found.at == pytest.approx(saved.at, abs=5)


@pytest.mark.parametrize("content", [b"", b"[]", b'{"saved": 1, "crashes": [[1]]}', b"\xff"])
async def test_a_damaged_file_is_a_warning(tmp_path, content, caplog):
    (tmp_path / "crashes.json").write_bytes(content)
    async with log_in(tmp_path) as log:
        assert (log.apps(), "crashes.json cannot be read" in caplog.text) == ([], True)


async def test_a_failed_write_is_logged_and_repeated(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(crash_file, "PAUSE_SECONDS", 0.01)
    async with log_in(tmp_path) as log:
        with monkeypatch.context() as full:
            full.setattr(crash_file, "replace_file", no_room)
            log.add(crash())
            await until(lambda: "crashes.json cannot be written" in caplog.text)
        await until((tmp_path / "crashes.json").exists)
