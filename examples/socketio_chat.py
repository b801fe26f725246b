"""A chat with python-socketio, in several workers and without Redis.

    cd examples
    pip install python-socketio uvicorn websockets
    uvicorn --workers 3 socketio_chat:app

Clients connect with `transports=["websocket"]`. Polling would need sticky sessions, as with Redis.
"""

import os

import socketio

from gossip.contrib.socketio import AsyncGossipManager

manager = AsyncGossipManager()
sio = socketio.AsyncServer(async_mode="asgi", client_manager=manager)
app = socketio.ASGIApp(sio, on_shutdown=manager.close)


@sio.event
async def enter(sid: str, room: str) -> str:
    await sio.enter_room(sid, room)
    return f"worker {os.getpid()}"


@sio.event
async def say(sid: str, room: str, text: str) -> None:
    await sio.emit("said", text, room=room)
