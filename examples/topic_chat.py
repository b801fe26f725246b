"""A chat over WebSockets. Each message reaches the clients of all workers.

cd examples
pip install fastapi uvicorn websockets
uvicorn --workers 3 topic_chat:app
python -m websockets ws://127.0.0.1:8000/rooms/7        # in several terminals
"""

import asyncio
import os
from contextlib import suppress

from fastapi import FastAPI, WebSocket, WebSocketDisconnect

import gossip
from gossip.contrib.fastapi import RunningNode, lifespan

app = FastAPI(lifespan=lifespan(lambda: gossip.Node(topics=True)))


async def pass_on(room: gossip.Topic, client: WebSocket) -> None:
    with suppress(WebSocketDisconnect):
        async for message in room:
            await client.send_text(message.data.decode())


@app.websocket("/rooms/{name}")
async def chat(name: str, client: WebSocket, node: RunningNode) -> None:
    await client.accept()
    async with asyncio.TaskGroup() as tasks, node.topic(f"room:{name}") as room:
        await client.send_text(f"worker {os.getpid()}")
        tasks.create_task(pass_on(room, client))
        # After a failed send, `iter_text` would refuse to read the client's last lines.
        while (text := (await client.receive()).get("text")) is not None:
            room.publish(text.encode())
            await room.drain()
