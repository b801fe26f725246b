"""Large arguments and results stay in their buffers on each path of a call, and arrive whole."""

import asyncio
from enum import StrEnum
from random import Random
from unittest.mock import AsyncMock

import pytest

import gossip
import gossip.sim
from gossip._app.functions.call_message import CallMessage, Fields, WrappedCallMessage
from gossip._app.functions.executor import Executor
from gossip._app.messages import Message, Peer
from gossip._app.ownership.view import Servers
from gossip._app.values.codec import pack, unpack
from gossip._native.values import Buffer
from gossip.errors import WrongTypeError
from tests.app.pool import Pool, on
from tests.app.site import cut

VALUE = Random(1).randbytes(200_000)
REST = True, 1.5, b"chain", "trace", 2.5, False


async def on_wrapped(peer: Peer, key: bytes, fields: Fields) -> bytes:
    return b""


def test_the_parts_of_a_call_are_the_same_bytes_as_the_whole_message():
    plain = CallMessage("plain", Executor.on_call.__get__(object()))
    wrapped = WrappedCallMessage("wrapped", on_wrapped)
    rest = True, 1, b"", StrEnum("Trace", "text").text, 2.5, False  # two need a conversion
    for message, *before in (plain,), (wrapped, b"key"):
        parts = message.encode_call(("echo", view := memoryview(VALUE), *rest), *before)
        assert parts[1] is view
        assert b"".join(parts) == message.encode_call(("echo", VALUE, *rest), *before)


def test_the_other_fields_of_a_large_call_are_checked():
    message = WrappedCallMessage("wrapped", on_wrapped)

    def decode(*body):
        return message.decode(unpack(pack(["wrapped", *body]), message.view_path)[1:])

    key, fields = decode(VALUE, ["echo", VALUE, *REST], "of a later release")
    assert (key, fields) == (VALUE, ("echo", VALUE, *REST))
    assert (type(key), type(fields[1])) == (bytes, memoryview)
    for wrong in ["echo", VALUE], [7, VALUE, *REST], VALUE:
        with pytest.raises(WrongTypeError):
            decode(b"key", wrong)


@pytest.mark.parametrize("options", [{}, {"failover": True}, {"exclusive": False}])
@gossip.sim.test(seeds=1)
async def test_large_values_arrive_whole_from_any_member(world, options):
    def declare(app, worker):
        @app.function(**options)
        async def reverse(key: str, value):
            assert type(value) is bytes
            return [worker.name, value[::-1]]

        worker.reverse = reverse

    pool = Pool(world, declare)
    await pool.add(3)
    await asyncio.sleep(1)
    owner, _, third = map(pool.workers.get, Servers(pool.workers).ranking(b"key"))
    results = {name: [name, VALUE[::-1]] for name in pool.workers}
    for caller in owner, third:
        assert await on(caller, caller.reverse.at_owner("key", VALUE)) == results[owner.name]
        assert await on(caller, caller.reverse.at_all("key", VALUE)) == results
    if "failover" in options:  # the second member passes the call on
        cut(world, owner.host, third.host)
        await asyncio.sleep(1)
        assert await on(third, third.reverse.at_owner("key", VALUE)) == results[owner.name]


async def test_the_large_reply_to_any_message_is_sent_and_read_in_place():
    message = Message("fetch", on_wrapped)
    head, buffer, tail = message.encode_reply(VALUE)
    assert (head, type(buffer), tail) == (b"", Buffer, b"")
    peer = AsyncMock()
    peer.request.return_value = memoryview(buffer)
    result = await message.request(peer, 1, b"key", ("echo", b"", *REST))
    assert (type(result), result) == (bytes, VALUE)
    *_, takes_view = peer.request.call_args.args
    assert takes_view is True
