"""Habits of Consul's clients: repeated headers, half-closes, small integers, reading back."""

from __future__ import annotations

import asyncio
import json

import pytest

from gossip.catalog.kv import encode_entry
from gossip.servers.http import Server, connections
from tests.support.catalog_nodes import SECONDS_MAX, services
from tests.support.http_client import ask, server
from tests.support.waiting import until

from .raw_requests import get, talk

TYPES = "Content-Type: text/plain\r\ncontent-type: application/json\r\n"


def put(address, body: bytes, more: str = "") -> bytes:
    head = get(address, "kv/a", f"{more}Content-Length: {len(body)}\r\n")
    return head.replace(b"GET", b"PUT") + body


async def test_content_type_may_repeat_wherever_the_request_is_split() -> None:
    body = f"\r\n{TYPES}\r\n".encode()
    async with server("a") as a, talk(a.address) as say:
        request = put(a.address, body, TYPES)
        for cut in range(len(request)):
            assert await say(request[:cut], request[cut:]) == (200, b"true"), cut
            assert await say(get(a.address, "kv/a?raw")) == (200, body)
        assert await say(put(a.address, b"", f"{TYPES}Connection: close\r\n")) == (200, b"true")


@pytest.mark.parametrize("again", ["Content-Length: 1", "Content-Length: 2", "Host: localhost"])
async def test_length_and_host_must_not_repeat(again) -> None:
    async with server("a") as a:
        async with talk(a.address) as say:
            assert (await say(put(a.address, b"1", f"{TYPES}{again}\r\n")))[0] == 400
        assert (await ask(a.address, "kv/a")).status == 404


async def half_closed(address, request: bytes, ready=lambda: True) -> bytes:
    """Everything that the server sends until it closes."""
    reader, writer = await asyncio.open_connection(*address)
    try:
        writer.write(request)
        await until(ready)
        writer.write_eof()
        return await asyncio.wait_for(reader.read(), SECONDS_MAX)
    finally:
        writer.close()


async def test_a_client_that_half_closes_gets_all_its_answers() -> None:
    async with server("a") as a:
        write, read = put(a.address, b"1"), get(a.address, "kv/a")
        for requests in [write], [read], [get(a.address, "agent/self")], [write, read] * 40, []:
            sent = await half_closed(a.address, b"".join(requests))
            assert sent.count(b"HTTP/1.1 200 OK") == len(requests)


async def test_a_half_close_ends_a_blocking_query_with_its_current_result() -> None:
    async with server("a") as a:
        request = get(a.address, f"kv/a?index={(await ask(a.address, 'kv/a')).index}")
        for ready in (lambda: True, lambda: a.api._waits):
            assert (await half_closed(a.address, request, ready)).startswith(b"HTTP/1.1 404")


async def test_any_other_long_read_does_not_outlast_its_client(monkeypatch) -> None:
    monkeypatch.setattr(connections, "HALF_CLOSED_SECONDS", 0.01)
    async with server("a") as a:
        await a.services.register("web")
        known = (await ask(a.address, "agent/service/web")).headers["x-consul-contenthash"]
        assert (
            await half_closed(a.address, get(a.address, f"agent/service/web?hash={known}")) == b""
        )


async def test_a_write_to_a_hung_disk_is_held_only_while_its_client_waits(monkeypatch) -> None:
    monkeypatch.setattr(connections, "HALF_CLOSED_SECONDS", 0)
    disk_works, saving = asyncio.Event(), []

    async def save(node):
        saving.append(node)
        await disk_works.wait()

    monkeypatch.setattr("gossip._internal.save_shared_records", save)
    async with server("a") as a:
        patient = asyncio.create_task(ask(a.address, "kv/b", b"1"))
        await until(lambda: saving)
        assert await half_closed(a.address, put(a.address, b"1"), lambda: len(saving) == 2) == b""
        disk_works.set()
        assert (await patient).status == 200


async def test_the_index_of_a_key_fits_31_bits_and_blocks_as_the_header_does() -> None:
    async with server("a") as a:
        await ask(a.address, "kv/a", b"1")
        first = await ask(a.address, "kv/a")
        assert first.index == first.json[0]["ModifyIndex"] == first.json[0]["CreateIndex"] < 2**31
        of_earlier_releases = a.services.node.state.shared.record("kv/a").index
        async with asyncio.timeout(SECONDS_MAX):
            assert (await ask(a.address, f"kv/a?index={of_earlier_releases}")).body == first.body
        waiting = asyncio.create_task(ask(a.address, f"kv/?recurse&index={first.index}"))
        await until(lambda: a.api._waits)
        await ask(a.address, "kv/b", b"2")
        second = await waiting
        assert first.index < second.index == second.json[1]["ModifyIndex"] < 2**31


async def test_a_streamed_list_is_indented_like_a_short_one() -> None:
    async with server("a") as a:
        for key in "abc":
            a.services.node.state.shared[f"kv/{key}"] = encode_entry(bytes(100_000))
        request = get(a.address, "kv/?recurse&pretty").replace(b"HTTP/1.1", b"HTTP/1.0")
        text = (await half_closed(a.address, request)).partition(b"\r\n\r\n")[2].decode()
    assert len(json.loads(text)) == 3
    assert text == json.dumps(json.loads(text), indent=4) + "\n"


async def test_the_name_of_the_datacenter_is_case_insensitive() -> None:
    async with services("a") as own, Server(own, "127.0.0.1:0", datacenter="London") as a:
        for name, status in ("london", 200), ("London", 200), ("paris", 500):
            assert (await ask(a.address, f"catalog/nodes?dc={name}")).status == status


async def test_meta_and_definition_are_read_back() -> None:
    rule = "connect/intentions/exact?source=web&destination=db"
    definition = {"HTTP": "http://db/up", "Header": {"Accept": ["a"]}, "Interval": "5s"}
    async with server("a") as a:

        async def register(given):
            check = {"Name": "up", "Status": "", "Definition": given}
            body = {"Node": "hosted", "Address": "127.0.0.9", "Check": check}
            return (await ask(a.address, "catalog/register", body)).status

        await ask(a.address, rule, {"Action": "allow", "Meta": {"team": "shop"}})
        assert (await ask(a.address, rule)).json["Meta"] == {"team": "shop"}
        assert await register({**definition, "TCP": "", "Timeout": "0s"}) == 200
        assert await register({"Interval": "soon"}) == 400
        assert (await ask(a.address, "health/node/hosted")).json[0]["Definition"] == definition
