"""A connection may leave the rest of a read to later turns of the event loop."""

import asyncio
from contextvars import Context
from unittest.mock import Mock

import pytest

from gossip._link import frames
from gossip._link.connection import Connection
from tests.support.slices import pause_after_each_item

KIND = 200


def read_of(*numbers):
    return b"".join(frames.frame(KIND, b"", bytes([number])) for number in numbers)


@pytest.fixture(autouse=True)
def _pauses(monkeypatch):
    pause_after_each_item(monkeypatch.setattr)


def new_link():
    """The handler refuses the frame 98, and has a bug for 99."""

    def handle(name, data):
        if data[0] >= 98:
            raise (ValueError if data[0] == 98 else KeyError)("no")
        link.got.append(data[0])

    link = Mock(got=[], errors=[])
    asyncio.get_running_loop().set_exception_handler(lambda _, it: link.errors.append(it))
    link.transport.is_closing = lambda: link.transport.abort.called
    link.connection = Connection(Context(), Mock(), Mock(), link.on_partial_read)
    link.connection.connection_made(link.transport)
    link.connection.parser.sender = "peer"
    link.connection.handlers[KIND] = handle
    return link


async def turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


async def test_the_socket_is_paused_only_while_more_data_waits_behind_a_rest():
    link = new_link()
    data = read_of(*range(6))
    link.connection.data_received(data[: len(data) // 2 + 3])
    assert (link.got, link.transport.pause_reading.called) == ([0], False)
    link.connection.data_received(data[len(data) // 2 + 3 :])
    assert (link.got, link.transport.pause_reading.called) == ([0], True)
    await turns(2)
    assert (link.got, link.transport.resume_reading.called) == ([0, 1, 2], False)
    await turns(3)
    assert (link.got, link.transport.resume_reading.called) == ([*range(6)], True)


async def test_no_read_goes_straight_into_a_large_frame_while_an_earlier_one_waits():
    connection = new_link().connection
    connection.parser = Mock(needed=200_000, feed=lambda data, start, most: len(data))
    connection.data_received(b"its header")
    assert connection.room() is connection.get_buffer(-1) is connection.parser.room()
    connection.data_received(b"this waits")
    assert connection.room() is None
    assert connection.get_buffer(-1) is not connection.parser.room()
    connection.buffer_updated(5)
    await turns(2)
    assert not connection.parser.advance.called


async def test_a_second_read_in_one_turn_gets_no_second_slice():
    link = new_link()
    link.connection.data_received(read_of(0))
    link.connection.data_received(read_of(1))
    assert (link.got, link.transport.pause_reading.called) == ([0], False)
    await turns(1)
    assert link.got == [0, 1]


async def test_the_end_of_a_rest_does_not_resume_a_socket_that_waits_for_memory():
    link = new_link()
    link.connection.data_received(read_of(0, 1))
    link.connection.pause_reading()
    await turns(3)
    assert (link.got, link.transport.resume_reading.called) == ([0, 1], False)


async def test_a_frame_that_has_ended_is_not_unfinished_while_the_rest_waits():
    link = new_link()
    data = read_of(*range(5))
    link.connection.data_received(data[:3])
    await turns(1)
    link.connection.data_received(data[3:])
    assert link.got == [0]
    assert (link.on_partial_read.call_count, link.connection.is_within_message) == (2, False)


@pytest.mark.parametrize(
    "end", [Connection.eof_received, Connection.begin_renewal, lambda it: it.connection_lost(None)]
)
async def test_whatever_follows_a_read_comes_after_all_its_frames(end):
    link = new_link()
    link.transport.get_extra_info.return_value = None  # it has no TLS
    link.connection.data_received(read_of(*range(5)))
    end(link.connection)
    assert link.got == [*range(5)]
    await turns(2)
    assert (link.got, link.errors) == ([*range(5)], [])


@pytest.mark.parametrize(("bad", "fault", "errors"), [(98, "no", []), (99, "", [KeyError])])
async def test_a_handler_that_raises_in_a_rest_closes_the_connection(bad, fault, errors):
    link = new_link()
    link.connection.data_received(read_of(0, 1, bad, 2))
    await turns(5)
    assert (link.got, link.connection.fault, link.transport.abort.called) == ([0, 1], fault, True)
    assert [type(each["exception"]) for each in link.errors] == errors


async def test_a_lost_connection_is_closed_even_if_a_handler_raises_in_its_rest():
    link = new_link()
    link.connection.on_close.append(link.on_close)
    link.connection.data_received(read_of(0, 99))
    link.connection.connection_lost(None)
    assert (link.on_close.call_count, len(link.errors)) == (1, 1)
