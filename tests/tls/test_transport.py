"""`Tls`: halves close by themselves, a cut is an error, and a slow reader holds the writer back."""

from __future__ import annotations

import asyncio
import os
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip._tls.ca import CertificateAuthority, to_pem
from gossip._tls.client_hello import (
    HELLO_BYTES_MAX,
    parse_client_hello,
    parse_sni,
    starts_with_server_hello,
)
from gossip._tls.service_contexts import Identity, peer_service
from gossip._tls.spiffe import ServiceName
from gossip._tls.transport import TLSTransport
from tests.support.client_hello import DB, first_message

KEY = os.urandom(32)


def identity(service: str, key: bytes = KEY) -> Identity:
    leaf = CertificateAuthority(key, "dc1").issue(service, datetime.now(UTC))
    return Identity(
        leaf.name, leaf.certificate, leaf.private, to_pem(CertificateAuthority(KEY, "dc1").root)
    )


def both_ends(client: Identity) -> tuple[asyncio.Task[TLSTransport], asyncio.Task[TLSTransport]]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        near = socket.create_connection(listener.getsockname())
        far = listener.accept()[0]
    return (
        asyncio.create_task(TLSTransport.wrap(near, client.context(server=False), DB.host)),
        asyncio.create_task(TLSTransport.wrap(far, identity("db").context(server=True))),
    )


@asynccontextmanager
async def pair() -> AsyncIterator[tuple[TLSTransport, TLSTransport]]:
    web, db = await asyncio.gather(*both_ends(identity("web")))
    try:
        yield web, db
    finally:
        for each in (web, db):
            each.abort()
            await each.lost


def reading(tls: TLSTransport) -> asyncio.StreamReader:
    reader = tls.reader = asyncio.StreamReader()  # its protocol holds it only weakly
    tls.attach(asyncio.StreamReaderProtocol(reader))
    return reader


async def test_each_side_knows_the_other_and_no_session_can_be_resumed() -> None:
    async with pair() as (web, db):
        assert peer_service(web.get_extra_info("peercert")) == DB
        assert peer_service(db.get_extra_info("peercert")) == ServiceName("web", "dc1")
        db.write(b"x")
        assert await web.receive(1) == b"x"  # a ticket would have come before it
        assert web.ssl_object.version() == "TLSv1.3"
        assert not web.ssl_object.session.has_ticket


async def test_an_answer_follows_the_end_of_its_question() -> None:
    question = os.urandom(3 << 20)
    async with pair() as (web, db):
        web.write(question)
        web.write_eof()
        assert await reading(db).read() == question
        db.write(question[::-1])
        db.close()
        assert await reading(web).read() == question[::-1]


async def test_a_large_write_passes_through_a_small_buffer(monkeypatch) -> None:
    data, sizes = os.urandom((1 << 20) + 1), []
    async with pair() as (web, db):
        flush = web._flush
        monkeypatch.setattr(web, "_flush", lambda: (sizes.append(web._out.pending), flush()))
        web.write(data)
        assert await reading(db).readexactly(len(data)) == data
        web._socket.abort()
        web.write(data)
    assert max(sizes) < len(data) / 7


async def test_a_half_closes_while_data_waits_unread() -> None:
    async with pair() as (web, db):
        db.write(b"1")
        db.write(b"early")
        assert await web.receive(1) == b"1"
        while not web._in.pending:
            await asyncio.sleep(0)
        web.write_eof()
        assert await reading(db).read() == b""
        db.close()
        assert await reading(web).read() == b"early"


async def test_a_long_answer_survives_an_end_that_meets_a_closed_connection() -> None:
    answer = os.urandom(1 << 20)
    async with pair() as (web, db):
        db.write(answer)
        db.close()
        web.write_eof()
        assert await reading(web).read() == answer


@pytest.mark.parametrize("end", [lambda tls: tls._socket.close(), TLSTransport.abort])
async def test_an_end_that_tls_has_not_announced_is_an_error(end) -> None:
    async with pair() as (web, db):
        db.write(b"half an answer")
        end(db)
        with pytest.raises(ConnectionResetError):
            await reading(web).read()


async def test_a_changed_byte_is_an_error() -> None:
    async with pair() as (web, db):
        db.ssl_object.write(b"answer")
        record = bytearray(db._out.read())
        record[-1] ^= 1
        db._socket.write(record)
        with pytest.raises(ssl.SSLError):
            await reading(web).read()


async def test_a_reader_that_does_not_read_holds_the_writer_back() -> None:
    async with pair() as (web, db):
        reader, sent = reading(web), 0
        while db.get_write_buffer_size() < 4 << 20:
            db.write(bytes(1 << 16))
            sent += 1 << 16
            await asyncio.sleep(0)
            assert sent < 1 << 28
        assert web._in.pending < 1 << 20
        db.close()
        assert len(await reader.read()) == sent


async def test_a_caller_with_another_key_is_told_so() -> None:
    near, far = both_ends(identity("web", os.urandom(32)))
    with pytest.raises(ssl.SSLCertVerificationError):
        await far
    web = await near
    with pytest.raises(ssl.SSLError, match="unknown ca"):
        await web.receive(1)
    web.abort()
    await web.lost


def test_an_identity_does_not_show_its_key() -> None:
    assert "PRIVATE" not in repr(vars(identity("web")))


HELLO = first_message()


def test_the_first_message_names_the_service_however_it_is_split() -> None:
    pieces = (HELLO[at : at + 7] for at in range(5, len(HELLO), 7))
    in_records = b"".join(HELLO[:3] + len(each).to_bytes(2) + each for each in pieces)
    for data in (HELLO, in_records):
        assert all(parse_client_hello(data[:size]) is None for size in range(len(data)))
        assert parse_sni(parse_client_hello(data)) == DB.host


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b"G", "does not speak TLS"),
        (HELLO + b"FLUSHALL\r\n", "does not speak TLS"),
        (HELLO + b"\x16\x03\x01\x00\x01x", "not just a ClientHello"),
        (b"\x16\x03\x01\xff\xff" + bytes(HELLO_BYTES_MAX), "more than"),
    ],
    ids=["text", "text after it", "record after it", "large"],
)
def test_anything_else_is_refused(data: bytes, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        parse_client_hello(data)


@given(st.dictionaries(st.integers(0, len(HELLO) - 1), st.integers(0, 255), max_size=6))
def test_a_damaged_first_message_raises_nothing_but_value_errors(changes: dict[int, int]) -> None:
    data = bytes(changes.get(at, byte) for at, byte in enumerate(HELLO))
    try:
        hello = parse_client_hello(data)
        assert hello is None or isinstance(parse_sni(hello), str)
    except ValueError:
        assert data != HELLO


def test_an_echo_is_no_answer_of_a_server() -> None:
    assert not starts_with_server_hello(HELLO)
    assert starts_with_server_hello(HELLO[:5] + b"\x02")
