"""Lets the workers of python-socketio reach each other's clients: `pip install python-socketio`.

    from gossip.contrib.socketio import AsyncGossipManager

    sio = socketio.AsyncServer(async_mode="asgi", client_manager=AsyncGossipManager())

Each worker process has a node of its own, and they find each other. For several machines see
docs/web.md.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack, ExitStack
from typing import Any

from socketio.async_pubsub_manager import AsyncPubSubManager
from socketio.pubsub_manager import PubSubManager

import gossip
import gossip.blocking

__all__ = ["AsyncGossipManager", "GossipManager"]

_GAP = "messages of other servers may be lost"


class AsyncGossipManager(AsyncPubSubManager):  # type: ignore[misc]  # socketio has no types
    """The `client_manager` of a `socketio.AsyncServer`, in the place of `AsyncRedisManager`.

    Its node starts with the first client or the first `emit`.

    Args:
        channel: the topic that the servers share.
        write_only: for a process that only emits, and has no clients.
        logger: as for the managers of python-socketio.
        json: the same.
        node: a node with `topics=True` that you start and close yourself.
        **settings: without `node`, the settings of the manager's own `gossip.Node`.
    """

    name = "gossip"

    def __init__(
        self,
        channel: str = "socketio",
        write_only: bool = False,
        logger: Any = None,
        json: Any = None,
        *,
        node: gossip.Node | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(channel=channel, write_only=write_only, logger=logger, json=json)
        self._given, self._settings = node, _checked(node, settings)
        self._topic: gossip.Topic | None = None
        self._starting = asyncio.Lock()
        self._stack = AsyncExitStack()

    async def start(self) -> gossip.Topic:
        """Joins the pool now, so that the first client does not wait. Returns the topic."""
        async with self._starting, AsyncExitStack() as stack:
            if self._topic is None:
                node = self._given or await stack.enter_async_context(gossip.Node(**self._settings))
                topic = node.topic(self.channel, on_gap=lambda: self._get_logger().warning(_GAP))
                self._topic = topic if self.write_only else await stack.enter_async_context(topic)
                self._stack = stack.pop_all()
            return self._topic

    async def close(self) -> None:
        """Leaves the pool. Without this call, the others log the end of the process as a crash."""
        if (listener := getattr(self, "thread", None)) is not None:
            listener.cancel()
        await self._stack.aclose()

    async def connect(self, eio_sid: str, namespace: str) -> Any:
        await self.start()  # or the first client would miss what is emitted during the start
        return await super().connect(eio_sid, namespace)

    async def _publish(self, data: dict[str, Any]) -> None:
        topic = self._topic or await self.start()
        topic.publish(self.json.dumps(data).encode())
        await topic.drain()

    async def _listen(self) -> AsyncIterator[bytes]:
        try:
            topic = await self.start()
        except gossip.GossipError:
            await asyncio.sleep(1)  # python-socketio logs the error, and tries again at once
            raise
        async for message in topic:
            yield message.data


class GossipManager(PubSubManager):  # type: ignore[misc]  # socketio has no types
    """The same for a `socketio.Server` on threads, in the place of `RedisManager`.

    With `write_only=True` it also lets a script or a Celery task emit to the clients of any server.
    It takes the arguments of `AsyncGossipManager`; `node` is a `gossip.blocking.Node`.
    """

    name = "gossip"

    def __init__(
        self,
        channel: str = "socketio",
        write_only: bool = False,
        logger: Any = None,
        json: Any = None,
        *,
        node: gossip.blocking.Node | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(channel=channel, write_only=write_only, logger=logger, json=json)
        self._given, self._settings = node, _checked(node, settings)
        self._topic: gossip.blocking.Topic | None = None
        self._starting = threading.Lock()
        self._stack = ExitStack()

    def start(self) -> gossip.blocking.Topic:
        """Joins the pool now, so that the first client does not wait. Returns the topic."""
        with self._starting, ExitStack() as stack:
            if self._topic is None:
                node = self._given or stack.enter_context(gossip.blocking.Node(**self._settings))
                topic = node.topic(self.channel, on_gap=lambda: self._get_logger().warning(_GAP))
                self._topic = topic if self.write_only else stack.enter_context(topic)
                self._stack = stack.pop_all()
            return self._topic

    def close(self) -> None:
        """Leaves the pool. Without this call, the others log the end of the process as a crash."""
        self._stack.close()

    def connect(self, eio_sid: str, namespace: str) -> Any:
        self.start()  # or the first client would miss what is emitted during the start
        return super().connect(eio_sid, namespace)

    def _publish(self, data: dict[str, Any]) -> None:
        topic = self.start()
        topic.publish(self.json.dumps(data).encode())
        topic.drain()

    def _listen(self) -> Iterator[bytes]:
        try:
            topic = self.start()
        except gossip.GossipError:
            time.sleep(1)  # python-socketio logs the error, and tries again at once
            raise
        for message in topic:
            yield message.data


def _checked(node: object, settings: dict[str, Any]) -> dict[str, Any]:
    """The settings of a manager's own node. A wrong one raises now, not with the first client."""
    if node is not None and settings:
        raise gossip.ArgumentError(f"give a node or its settings, not both: {', '.join(settings)}")
    settings = settings | {"topics": True, "handle_signals": False}  # signals are the server's
    gossip.NodeConfig(**settings)
    return settings
