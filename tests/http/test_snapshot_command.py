"""`gossip snapshot` says what it saved, never replaces a good file silently, and warns."""

from __future__ import annotations

import asyncio
import json
import os

import pytest

from gossip._admin.snapshot_archive import read_rows
from tests.support.http_client import ask, server
from tests.support.nodes import own_loopback
from tests.support.signing_agents import agent
from tests.support.snapshots import command, key, record, rule, snapshot


async def run(served, *words, **given):
    return await command("snapshot", *words, "--http-addr", served.address, **given)


async def test_save_prints_what_it_saved_with_the_address_on_either_side(tmp_path):
    file, external = tmp_path / "snap", [record(f"external/db/{x}", b"{}") for x in ("a", "b")]
    async with server("a") as a:
        await ask(
            a.address, "snapshot", snapshot(key("a"), key("b"), rule("*", "db", "deny"), *external)
        )
        saved = await run(a, "save", file)
        assert saved.stdout.endswith(": 2 keys, 0 sessions, 1 intention, 1 external node\n")
        assert (saved.stderr, file.stat().st_mode & 0o777) == ("", 0o600)
        words = "snapshot", "--http-addr", a.address, "save", file, "--format", "json"
        told = json.loads((await command(*words, env={"GOSSIP_HTTP_ADDR": "wrong"})).stdout)
        assert (told["keys"], told["external_nodes"], told["bytes"]) == (2, 1, file.stat().st_size)


async def test_a_rule_with_a_blank_from_an_earlier_release_is_restored_and_can_be_deleted():
    async with server("a") as a:
        await ask(a.address, "snapshot", snapshot(rule("web%20", "db", "deny")))
        assert (await command("intention", "list", "--http", a.url)).stdout == "deny web  to db\n"
        assert (await command("intention", "delete", "web ", "db", "--http", a.url)).exit_code == 0
        assert (await ask(a.address, "connect/intentions")).json == []


async def test_an_agent_that_is_not_ready_refuses_to_read_or_replace_all_data():
    async with agent("a") as a:
        await a.ask("kv/mine", b"1")
        a.context.ready = lambda: False
        for method, path in [
            ("GET", "snapshot"),
            ("GET", "snapshot?stale"),
            ("PUT", "snapshot"),
            ("PUT", "snapshot?from=pool"),
            ("DELETE", "kv/?recurse"),
            ("GET", "gossip/kv-get?key=&tree"),
        ]:
            refused = await a.ask(path, snapshot() if method == "PUT" else None, method=method)
            assert (refused.status, "If no other agent is left" in refused.text) == (500, True), (
                path
            )
        assert "kv/mine" in a.node.state.shared


async def test_an_agent_that_has_given_up_on_its_seeds_saves_no_empty_snapshot(
    tmp_path, monkeypatch
):
    file = tmp_path / "snap"
    file.write_bytes(good := snapshot(key("good")))
    async with server("seed") as seed, server("a", seed.services.node) as a:
        monkeypatch.setattr("gossip.Node.joined", False)
        refused = await run(a, "save", file)
        assert (refused.exit_code, "no contact" in refused.stderr) == (1, True)
        assert file.read_bytes() == good
        await ask(a.address, "kv/some", b"1")
        by_http = await ask(a.address, "snapshot")
        assert (by_http.status, "may be incomplete" in by_http.text) == (500, True)
        refused = await run(a, "save", file)
        assert (refused.exit_code, "--stale" in refused.stderr) == (1, True)
        assert file.read_bytes() == good
        saved = await run(a, "save", file, "--stale")
        assert (saved.exit_code, "WARNING: the snapshot may be" in saved.stderr) == (0, True)
        assert (tmp_path / "snap.old").read_bytes() == good
        await ask(a.address, "kv/later", b"1")
        refused = await run(a, "restore", file)
        assert (refused.exit_code, "--yes" in refused.stderr) == (1, True)
        assert (await ask(a.address, "kv/later")).status == 200
        assert "WARNING: the snapshot may be" in (await run(a, "restore", file, "--yes")).stderr
        assert (await ask(a.address, "kv/later")).status == 404


@pytest.mark.parametrize(("has_other_seed", "code"), [(False, 0), (True, 1)])
async def test_an_agent_whose_only_seed_is_itself_has_all_data(tmp_path, has_other_seed, code):
    own = f"{own_loopback(1)}:7946"
    seeds = [own, f"{own_loopback(2)}:7946"][: 1 + has_other_seed]
    async with server("a", bind=own, seeds=lambda: seeds) as a:
        a.api._context.admin.ready = lambda: True
        await ask(a.address, "kv/some", b"1")
        saved = await run(a, "save", tmp_path / "snap")
        assert (saved.exit_code, "may be incomplete" in saved.stderr) == (code, has_other_seed)


async def test_empty_snapshots_leave_the_last_good_one_beside_the_file(tmp_path):
    file = tmp_path / "snap"
    file.write_bytes(good := snapshot(key("good")))
    async with server("a") as a:
        for _night in range(2):
            saved = await run(a, "save", file)
            assert (saved.exit_code, "WARNING: the snapshot is empty" in saved.stderr) == (0, True)
            assert [*read_rows(file.read_bytes())] == []
            assert (tmp_path / "snap.old").read_bytes() == good


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "settings", "words"),
    [("b", {}, "such as 'a'"), ("a", {"label": "test"}, "its label is '', not 'test'")],
)
async def test_a_snapshot_of_another_pool_needs_a_yes_only_at_a_terminal(
    tmp_path, monkeypatch, name, settings, words
):
    file = tmp_path / "snap"
    async with server("a") as a, server(name, **settings) as other:
        await ask(a.address, "kv/new", b"1")
        await run(a, "save", file)
        for is_terminal, more, typed, keys in [
            (False, (), "", ["new"]),
            (True, (), "n\n", ["mine", "new"]),
            (True, (), "y\n", ["new"]),
            (True, ("--yes",), "", ["new"]),
        ]:
            monkeypatch.setattr("gossip.cli.snapshot.is_interactive", lambda at=is_terminal: at)
            await ask(other.address, "kv/mine", b"1")
            done = await run(other, "restore", file, *more, input=typed)
            assert (done.exit_code, done.stderr.count(words)) == (typed == "n\n", 1), done.stderr
            assert (await ask(other.address, "kv/?keys")).json == keys
        own = await run(a, "restore", file)
        assert (own.exit_code, own.stderr) == (0, "")


async def test_an_empty_snapshot_deletes_keys_only_after_a_yes(tmp_path, monkeypatch):
    file = tmp_path / "snap"
    file.write_bytes(snapshot())
    async with server("a") as a:
        for is_terminal, more, typed, code, status in [
            (True, (), "n\n", 1, 200),
            (True, (), "y\n", 0, 404),
            (False, (), "", 1, 200),
            (False, ("--yes",), "", 0, 404),
        ]:
            monkeypatch.setattr("gossip.cli.snapshot.is_interactive", lambda at=is_terminal: at)
            await ask(a.address, "kv/mine", b"1")
            done = await run(a, "restore", file, *more, input=typed)
            assert (done.exit_code, "the snapshot is empty" in done.stderr) == (code, True)
            assert (await ask(a.address, "kv/mine")).status == status


async def test_slips_in_the_arguments_are_named_and_replace_no_file(tmp_path):
    file, pipe = tmp_path / "snap", tmp_path / "pipe"
    os.mkfifo(pipe)
    async with server("a") as a:
        saved = await command("snapshot", "save", file, "--http-addr", f"http://{a.address}/")
        assert saved.exit_code == 0
        assert ((await run(a, "save", pipe)).exit_code, pipe.is_fifo()) == (2, True)
        secure = "--http-addr", f"https://{a.address}", "--ca-file", file
        refused = await command("snapshot", "save", file, *secure)
        assert f"{file} has no certificate" in refused.stderr
    wrong = await command("snapshot", "restore", file, "--http-addr", "127.0.0.1:http")
    assert (wrong.exit_code, "interrupted" in wrong.stderr) == (2, False)


@pytest.mark.parametrize(
    ("verb", "answer", "words"),
    [
        ("restore", b"", "the restore was interrupted"),
        ("save", b"HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\nhalf", "nothing was saved"),
        ("save", b"HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\n<html>", "not a snapshot"),
        ("save", b"HTTP/1.0 500 Error\r\n\r\nNo cluster leader", "--stale"),
    ],
)
async def test_a_broken_answer_is_reported_and_leaves_the_file(tmp_path, verb, answer, words):
    file = tmp_path / "snap"
    file.write_bytes(good := snapshot(key("good")))

    async def serve(reader, writer):
        await reader.readuntil(good if verb == "restore" else b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as listener:
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"
        done = await command("snapshot", verb, file, "--http-addr", address)
    assert (done.exit_code > 0, words in done.stderr, file.read_bytes()) == (True, True, good)
