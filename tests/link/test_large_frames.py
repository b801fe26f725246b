"""Large values are encoded, written and received in reused buffers, with the same bytes as ever."""

import ctypes
import gc
from contextvars import Context
from random import Random
from unittest.mock import Mock

import msgpack
import pytest

from gossip._link import frames
from gossip._link.frames import frame
from gossip._link.outbox import Outbox
from gossip._native.link import Parser, Session
from gossip._native.values import (
    BUFFER_BYTES_MAX,
    BUFFER_BYTES_MIN,
    Buffer,
    Plain,
    unpack_with_view,
)
from tests.support import fuzz_frames

NOISE = Random(1).randbytes(5 << 20)
ID = (1).to_bytes(frames.ID_BYTES)


def lend(value):
    return Plain().encode(value, None, b"", True)


def address(buffer):
    return ctypes.addressof(ctypes.c_char.from_buffer(buffer))


def new_session():
    outbox = Outbox(Mock(), Mock())
    loop = Mock(time=lambda: 0)
    return Session("a", outbox.writer, b"s", loop, Context(), Mock()), outbox


def parser_for(session):
    parser = Parser(Mock())
    parser.sender = "a"
    parser.sessions[b"s"] = session
    return parser


def test_a_buffer_is_used_again_only_after_its_last_view_is_gone():
    gc.collect()
    first = lend(NOISE[:200_000])
    place = address(first)
    view = memoryview(first)[-100:]
    del first
    others = [lend(bytes(300_000)) for _ in range(4)]
    assert len({place, *map(address, others)}) == 5
    assert view == NOISE[199_900:200_000]
    del view
    assert address(Buffer(4_000_000)) == place


@pytest.mark.parametrize("in_use", [0, 2])
@pytest.mark.parametrize("limit", [BUFFER_BYTES_MIN, BUFFER_BYTES_MAX])
def test_a_value_stays_whole_when_it_outgrows_a_buffer(limit, in_use):
    _held = [Buffer(1) for _ in range(in_use)]
    for size in *range(limit - 1010, limit - 1006), limit + 9:
        value = [NOISE[:size], NOISE[-999:]]
        assert bytes(lend(value)) == msgpack.packb(value)
    value = [NOISE[start : start + 5000] for start in range(0, limit + 9000, 5000)]
    assert bytes(lend(value)) == msgpack.packb(value)


def test_only_the_chosen_item_of_an_array_is_decoded_as_a_view():
    large = NOISE[:200_000]
    data = memoryview(msgpack.packb([large, large, [large]]))
    first, second, [third] = unpack_with_view(data, 1)
    assert first == second == third == large
    assert [*map(type, (first, second, third))] == [bytes, memoryview, bytes]
    assert type(Plain().decode(data)[1]) is bytes
    for end in 0, 200_008, 300_000, -1:
        with pytest.raises((TypeError, ValueError)):
            unpack_with_view(data[:end], 1)


def test_nothing_is_written_between_the_parts_of_a_frame():
    session, outbox = new_session()
    value = NOISE[:2_500_000]
    outbox.offer(b"news", NOISE[:200_000], ordered=False)
    session.send(b"before")
    session.reply(1, (b"head", lend(value), b"tail"))
    written = [outbox.pop()]
    session.send(b"after")
    written += iter(outbox.pop, b"")
    reply = frame(frames.REPLY, b"s", ID + b"head" + msgpack.packb(value) + b"tail")
    assert b"".join(written).startswith(frame(frames.DATA, b"s", b"before") + reply)
    assert frame(frames.DATA, b"s", b"after") in b"".join(written)


def test_a_frame_counts_as_queued_until_its_last_part_is_taken():
    session, outbox = new_session()
    session.send(NOISE[:2_500_000])
    end = outbox.end()
    left = outbox.size
    while left:
        assert not outbox.has_passed(end)
        left -= len(outbox.pop())
        assert outbox.size == left
    assert outbox.has_passed(end)


@pytest.mark.parametrize("limit", [BUFFER_BYTES_MIN, BUFFER_BYTES_MAX])
@pytest.mark.parametrize("reads", [(1, 5, 9, 70_000), (300_000,), (20 << 20,)])
def test_frames_around_the_sizes_of_a_buffer_arrive_whole_from_any_reads(limit, reads):
    sizes = [limit - len(frame(frames.DATA, b"s")) + more for more in (-1, 0, 1)]
    for kind in frames.REQUEST, frames.DATA:
        data = b"".join(frame(kind, b"s", NOISE[-size:]) + frame(frames.PING) for size in sizes)
        found = fuzz_frames.parsed(Random(limit), data, accepted=True, reads=reads)
        assert found == fuzz_frames.expected(data, accepted=True)
        assert memoryview not in map(type, found)


@pytest.mark.parametrize("expected", [bytes, memoryview])
def test_only_a_receiver_that_asks_for_views_gets_one(expected):
    session, _ = new_session()
    parser = parser_for(session)
    session.takes_views = expected is memoryview
    reply = session.request(b"?", None, Mock(done=lambda: False), expected is memoryview)
    for kind, receiver in (frames.REQUEST, session.on_request), (frames.REPLY, reply.set_result):
        data = frame(kind, b"s", ID + NOISE[:300_000])
        parser.feed(data[:7])
        parser.room()[:] = data[7:]
        parser.advance(len(data) - 8)
        assert not receiver.called
        parser.advance(1)
        assert type(receiver.call_args.args[-1]) is expected
        assert receiver.call_args.args[-1] == NOISE[:300_000]
        receiver.reset_mock()
