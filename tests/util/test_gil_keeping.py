"""The loop of blocking nodes, whose sockets keep the GIL, behaves as asyncio's own."""

import asyncio
import errno
import selectors
import socket

import pytest

from gossip._io.gil_keeping import GilKeepingLoop
from gossip._native import sockets

pytestmark = pytest.mark.sockets


def test_the_native_calls_give_the_results_and_errors_of_a_socket():
    one, other = socket.socketpair()
    with one, other:
        assert not sockets.is_readable(other.fileno())
        with pytest.raises(BlockingIOError):
            sockets.recv(other, 10)
        assert sockets.send(one, memoryview(b"-abc")[1:]) == 3
        assert sockets.is_readable(other.fileno())
        assert [sockets.recv(other, 2), sockets.recv(other, 2)] == [b"ab", b"c"]
        buffer = bytearray(3)
        with pytest.raises(BlockingIOError):
            sockets.recv_into(other, buffer)
        one.send(b"defg")
        assert [sockets.recv_into(other, buffer, size) for size in (1, 0)] == [1, 3]
        assert buffer == b"efg"
        with pytest.raises(ValueError, match="buffer's 3 bytes"):
            sockets.recv_into(other, buffer, 4)
        one.close()
        assert sockets.recv(other, 10) == b""
        with pytest.raises(BrokenPipeError):
            sockets.send(other, b"x")
        with pytest.raises(OSError, match=f"Errno {errno.EBADF}"):
            sockets.recv(one, 10)


@pytest.mark.parametrize("selector", [selectors.DefaultSelector, selectors.PollSelector])
def test_a_loop_that_is_never_idle_still_serves_its_sockets_and_other_threads(selector):
    async def exchange():
        pair = socket.socketpair()
        (_, writer), (reader, back) = [await asyncio.open_connection(sock=each) for each in pair]
        assert pair[0].recv.__func__ is sockets.recv
        assert pair[0].recv_into.__func__ is sockets.recv_into
        with writer.get_extra_info("socket").dup() as copy:
            assert type(copy) is socket.socket
        writer.write(data := await asyncio.to_thread(bytes, 1 << 20))
        assert await reader.readexactly(len(data)) == data
        writer.close()
        assert await reader.read() == b""
        back.close()

    async def main():
        task = asyncio.create_task(exchange())
        while not task.done():
            await asyncio.sleep(0)
        await task

    with asyncio.Runner(loop_factory=lambda: GilKeepingLoop(selector())) as runner:
        runner.run(main())
