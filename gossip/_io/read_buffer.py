"""One buffer for the reads of an event loop.

For a plain `Protocol`, asyncio allocates 256 KiB for each read. Until a process has freed so large
a block, glibc maps, shrinks and unmaps each of them: three system calls and a page fault.
"""

from __future__ import annotations

import asyncio
import mmap
from typing import Final
from weakref import WeakKeyDictionary

READ_BYTES: Final = 256 << 10

_buffers: WeakKeyDictionary[asyncio.AbstractEventLoop, memoryview] = WeakKeyDictionary()


class SharedBufferProtocol(asyncio.Protocol, asyncio.BufferedProtocol):
    """A protocol whose transport reads into the loop's buffer. Subclasses define `data_received`.

    uvloop has such a buffer itself, and calls `data_received` directly for any `Protocol`.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        if loop not in _buffers:
            # Unlike a bytearray, a mapping takes memory only as far as a read has filled it.
            _buffers[loop] = memoryview(mmap.mmap(-1, READ_BYTES, mmap.MAP_PRIVATE))
        self._read_buffer = _buffers[loop]

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._read_buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.data_received(self._read_buffer[:nbytes].tobytes())
