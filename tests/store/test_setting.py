"""`Node(store=)` and GOSSIP_STORE."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

import gossip
from gossip._store.location import without_password
from gossip.agent.config.merge_sources import load_settings
from gossip.cli.main import main
from tests.support.nodes import serf_node


def test_the_variable_is_the_default(monkeypatch):
    monkeypatch.setenv("GOSSIP_STORE", " ~/site\n")
    assert gossip.Node().config.store == os.path.expanduser("~/site")
    assert gossip.Node(store=Path("/other")).config.store == Path("/other")
    assert not gossip.Node(store="").config.store
    assert not hasattr(gossip.Memberlist().config, "store")


def test_an_agent_ignores_the_variable(monkeypatch):
    monkeypatch.setenv("GOSSIP_STORE", "redis://not-even-valid")
    settings = load_settings({})
    assert not settings.warnings
    assert not gossip.Node.from_config(settings.node_config()).config.store


@pytest.mark.parametrize(
    "store",
    [
        "redis://user:s3cret@db",
        "postgresql+psycopg://user:s3cret@db/site",
        "host=db password=s3cret",
        Path("postgresql://user:s3cret@db/site"),
        "postgresql://user:a@s3cret@db/site",
        "postgresql://user:s3cret/a@db/site",
        "postgresql://db/site?password=a@s3cret",
        "postgresql://user:s3cret\0@db/site",
        b"postgresql://user:s3cret@db/site",
        "user:s3cret@db/site",
        "//user:s3cret@db/site",
        "postgresql://user:s3cret%40db/site",
        "postgresql://db/site&password=s3cret",
        "postgresql://db;password=s3cret",
        "db:5432/site",
        "${DATABASE_URL}",
        '"/var/lib/site"',
    ],
)
def test_a_wrong_location_is_refused_without_its_password(store):
    with pytest.raises(gossip.ConfigError, match="store: must") as raised:
        gossip.Node(store=store)
    assert "s3cret" not in str(raised.value)


@pytest.mark.parametrize(
    "store",
    [
        "data",
        "./a:b",
        "/srv/site@2/12:00 $a=b",
        "postgres://",
        "postgresql:///site?host=/run/postgresql&options=-csearch_path%3Dsite",
        "postgresql://%2Frun%2Fpostgresql/site",
        "postgresql://site:a:b=c#@[::1]:5432,db_2.example.:5433,:5/my-site?sslmode=require",
    ],
)
def test_a_folder_or_a_url_that_libpq_reads_is_accepted(store):
    assert gossip.Node(store=store).config.store == store


@pytest.mark.parametrize(
    "url", ["postgresql://user:s3cret@db:5/site", "postgresql://db:5/site?password=s3cret"]
)
def test_no_repr_shows_the_password(url):
    node = gossip.Node(store=url)
    assert "s3cret" not in f"{node!r} {node.config!r}"
    assert without_password(url) == "postgresql://db:5/site"


@pytest.mark.parametrize("word", ["false", "None", "off"])
async def test_a_folder_whose_name_looks_like_a_switch_opens_only_as_a_path(
    word, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    async with serf_node("a", store=f"./{word}"):
        assert (tmp_path / word / "store.db").exists()
    monkeypatch.setenv("GOSSIP_STORE", word)
    with pytest.raises(gossip.ConfigError, match=f"for that folder, write {tmp_path / word}"):
        await serf_node("a").start()


async def test_off_means_no_store(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GOSSIP_STORE", "off")
    async with serf_node("a") as node:
        assert node.config.store == ""
    assert "off means no store" in CliRunner().invoke(main, ["store", "create"]).output
    assert not [*tmp_path.iterdir()]


async def test_a_missing_psycopg_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "gossip._store.postgres", None)
    with pytest.raises(gossip.ConfigError, match=r"extra \[postgres\]"):
        await serf_node("a", store="postgresql://127.0.0.1/site").start()


async def test_an_isolated_test_sees_no_real_row(tmp_path, monkeypatch, request):
    given = {"state": True, "label": "shop"}
    monkeypatch.setenv("GOSSIP_STORE", str(tmp_path))
    async with serf_node("a", **given) as real:
        real.state.shared["flag"] = b"real"
    request.getfixturevalue("gossip_isolated")
    assert gossip.Node().config.store is None
    async with serf_node("a", store=tmp_path, **given) as isolated:
        assert "flag" not in isolated.state.shared
        isolated.state.shared["flag"] = b"test"
    monkeypatch.undo()
    async with serf_node("a", store=tmp_path, **given) as real:
        assert real.state.shared["flag"] == b"real"


PROGRAM = """
import asyncio, sys, gossip
app = gossip.App("site")
counts = gossip.Entries[str, int]()

@app.function(handover=counts)
async def count(key: str) -> None: ...

@app.every(3600)
async def job() -> None: ...

limit = app.limit("api", 1, per=1)

async def main():
    async with gossip.Node(bind="127.0.0.1:0", state=True) as node, app.run(node):
        await count.at_owner("key")
        print([name for name in sys.modules if name.startswith(("gossip._store", "sqlite3"))])

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.usefixtures("gossip_isolated")
def test_without_the_setting_nothing_is_imported():
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("[]\n", 0), done.stderr
