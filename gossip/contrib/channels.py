"""A channel layer for Django Channels that needs no Redis: `pip install channels`.

    CHANNEL_LAYERS = {"default": {"BACKEND": "gossip.contrib.channels.GossipChannelLayer"}}

Each worker process has a node of its own, and they find each other. For several machines see
docs/web.md.
"""

from __future__ import annotations

import asyncio
import atexit
import logging
import os
import threading
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar

import msgpack
from channels.layers import BaseChannelLayer

import gossip

__all__ = ["GossipChannelLayer"]

T = TypeVar("T")

_log = logging.getLogger("gossip")


class GossipChannelLayer(BaseChannelLayer):  # type: ignore[misc]  # Channels has no types
    """Passes messages as the pub/sub layer of channels-redis does: at most once, and only to
    channels that exist at that moment.

    Its node starts with the first call, and leaves when the process exits. It runs on a thread of
    its own, because Django calls a layer from many event loops, and some live for one call.

    Args:
        capacity: how many messages wait for one channel. Then the oldest is dropped and logged.
        channel_capacity: other capacities, by patterns of names.
        prefix: separates applications that share a pool.
        **settings: those of `gossip.Node`.
    """

    extensions = ("groups", "flush")

    def __init__(
        self,
        capacity: int = 1000,
        channel_capacity: dict[Any, int] | None = None,
        prefix: str = "asgi",
        **settings: Any,
    ) -> None:
        super().__init__(capacity=capacity)
        self.channel_capacity = self.compile_capacities(channel_capacity or {})
        self._prefix = prefix
        settings.update(topics=True, handle_signals=False)  # signals are the server's
        self._config = gossip.NodeConfig(**settings)
        self._lock = threading.Lock()
        self._running: _Post | None = None

    def _post(self) -> _Post:
        with self._lock:
            if self._running is None or not self._running.usable:
                self._running = _Post(self._config, self._prefix, self.get_capacity)
            return self._running

    async def new_channel(self, prefix: str = "specific.") -> str:
        post = self._post()
        return await post.call(post.new_channel, prefix)

    async def send(self, channel: str, message: dict[str, Any]) -> None:
        self.require_valid_channel_name(channel)
        post = self._post()
        await post.call(post.send, channel, self.serialize(message))

    async def receive(self, channel: str) -> dict[str, Any]:
        self.require_valid_channel_name(channel)
        post = self._post()
        try:
            return self.deserialize(await post.call(post.receive, channel))
        except asyncio.CancelledError:  # Channels has no other way to say that a consumer is gone
            post.forget_soon(channel)
            raise

    async def group_add(self, group: str, channel: str) -> None:
        self.require_valid_group_name(group)
        post = self._post()
        await post.call(post.group_add, group, channel)

    async def group_discard(self, group: str, channel: str) -> None:
        self.require_valid_group_name(group)
        post = self._post()
        await post.call(post.group_discard, group, channel)

    async def group_send(self, group: str, message: dict[str, Any]) -> None:
        self.require_valid_group_name(group)
        post = self._post()
        await post.call(post.group_send, group, self.serialize(message))

    async def flush(self) -> None:
        """Forgets the channels and groups of this process."""
        if (post := self._running) is not None and post.usable:
            await post.call(post.flush)

    async def close(self) -> None:
        """Leaves the pool. The next call starts another node."""
        if (post := self._running) is not None:
            await asyncio.to_thread(post.end)

    def serialize(self, message: dict[str, Any]) -> bytes:
        return bytes(msgpack.packb(message))

    def deserialize(self, message: bytes) -> dict[str, Any]:
        found: dict[str, Any] = msgpack.unpackb(message, strict_map_key=False)
        return found


class _Post:
    """The node of a layer, its thread, and the channels and groups of this process.

    Each group is a topic, and so is each channel without a `!`. All channels of `new_channel` share
    the topic of their process, so a new one costs the other members nothing.
    """

    def __init__(
        self, config: gossip.NodeConfig, prefix: str, capacity: Callable[[str], int]
    ) -> None:
        self._node = gossip.Node.from_config(config)
        self._prefix, self._capacity = prefix, capacity
        self._own, self._process = uuid.uuid4().hex, os.getpid()
        self._inboxes: dict[str, asyncio.Queue[bytes]] = {}
        self._overflowed: set[str] = set()
        self._groups: dict[str, set[str]] = {}
        self._groups_of: defaultdict[str, set[str]] = defaultdict(set)
        self._readers: dict[str, tuple[asyncio.Task[None], asyncio.Event]] = {}
        self._ending = asyncio.Event()
        self._over = False
        self._quiet_until = 0.0
        self._started: Future[asyncio.AbstractEventLoop] = Future()
        self._started.set_running_or_notify_cancel()  # so no caller can cancel it for the others
        self._thread = threading.Thread(target=self._main, name="gossip channels", daemon=True)
        self._thread.start()

    # From other threads.

    @property
    def usable(self) -> bool:
        return not self._over and self._process == os.getpid()

    async def call(self, work: Callable[..., Coroutine[Any, Any, T]], *arguments: object) -> T:
        """Runs a method on the thread of the node."""
        if not self._started.done():
            await asyncio.wrap_future(self._started)
        loop = self._started.result()
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work(*arguments), loop))

    def forget_soon(self, channel: str) -> None:
        if self.usable and self._started.done():
            self._started.result().call_soon_threadsafe(self._forget, channel)

    def end(self) -> None:
        if self.usable and self._started.exception() is None:
            self._over = True
            self._started.result().call_soon_threadsafe(self._ending.set)
            self._thread.join()

    # On the thread of the node.

    def _main(self) -> None:
        try:
            asyncio.run(self._live())
        except Exception as error:
            self._over = True
            if self._started.done():
                raise
            self._started.set_exception(error)

    async def _live(self) -> None:
        async with self._node:
            await self._listen(f"!{self._own}")
            atexit.register(self.end)
            self._started.set_result(asyncio.get_running_loop())
            await self._ending.wait()
            atexit.unregister(self.end)

    async def new_channel(self, prefix: str) -> str:
        channel = f"{prefix}{self._own}!{uuid.uuid4().hex}"
        self._inboxes[channel] = asyncio.Queue()
        return channel

    async def send(self, channel: str, message: bytes) -> None:
        process, specific, _ = channel.partition("!")
        address = f"!{process[-len(self._own) :]}" if specific else f"={channel}"
        await self._publish(address, channel, message)

    async def receive(self, channel: str) -> bytes:
        return await (await self._inbox(channel)).get()

    async def group_add(self, group: str, channel: str) -> None:
        await self._inbox(channel)
        self._groups.setdefault(group, set()).add(channel)
        self._groups_of[channel].add(group)
        await self._listen(f"+{group}")

    async def group_discard(self, group: str, channel: str) -> None:
        self._leave(group, channel)

    async def group_send(self, group: str, message: bytes) -> None:
        await self._publish(f"+{group}", group, message)

    async def flush(self) -> None:
        for channel in list(self._inboxes):
            self._forget(channel)

    async def _inbox(self, channel: str) -> asyncio.Queue[bytes]:
        if "!" in channel and f"{self._own}!" not in channel:
            raise gossip.ArgumentError(f"the channel {channel} belongs to another process")
        inbox = self._inboxes.setdefault(channel, asyncio.Queue())
        if "!" not in channel:
            await self._listen(f"={channel}")
        return inbox

    def _forget(self, channel: str) -> None:
        self._inboxes.pop(channel, None)
        self._overflowed.discard(channel)
        self._stop(f"={channel}")
        for group in self._groups_of.pop(channel, ()):
            self._leave(group, channel)

    def _leave(self, group: str, channel: str) -> None:
        self._groups_of.get(channel, set()).discard(group)
        channels = self._groups.get(group, set())
        channels.discard(channel)
        if not channels:
            self._groups.pop(group, None)
            self._stop(f"+{group}")

    # Topics. An address begins with ! for a process, = for a channel, and + for a group.

    async def _publish(self, address: str, receiver: str, message: bytes) -> None:
        topic = self._node.topic(self._prefix + address)
        topic.publish(receiver.encode() + b" " + message)
        await topic.drain()

    async def _listen(self, address: str) -> None:
        if address not in self._readers:
            listens = asyncio.Event()
            reader = asyncio.create_task(self._read(address, listens))
            reader.add_done_callback(lambda _: listens.set())
            self._readers[address] = reader, listens
        reader, listens = self._readers[address]
        await listens.wait()
        if reader.done() and not reader.cancelled():
            self._stop(address)
            reader.result()  # raises why it could not listen

    def _stop(self, address: str) -> None:
        if address in self._readers:
            self._readers.pop(address)[0].cancel()

    async def _read(self, address: str, listens: asyncio.Event) -> None:
        async with self._node.topic(self._prefix + address, on_gap=self._tell_gap) as topic:
            listens.set()
            async for data, _sender in topic:
                name, _, message = data.partition(b" ")
                receiver = name.decode()
                for channel in self._groups.get(receiver, ()) if address[0] == "+" else [receiver]:
                    self._put(channel, message)

    def _tell_gap(self) -> None:
        """A broken connection is a gap in every group, but one line is enough."""
        if time.monotonic() >= self._quiet_until:
            self._quiet_until = time.monotonic() + 10
            _log.warning("messages of other processes to the channels of this one may be lost")

    def _put(self, channel: str, message: bytes) -> None:
        inbox = self._inboxes.get(channel)
        if inbox is None:
            return
        inbox.put_nowait(message)
        if inbox.qsize() > self._capacity(channel):
            inbox.get_nowait()
            if channel not in self._overflowed:
                self._overflowed.add(channel)
                _log.warning("the channel %s is full, and loses its oldest messages", channel)
