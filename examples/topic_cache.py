"""A cache in each worker of a FastAPI service. A change drops the entry in all of them.

    cd examples
    pip install fastapi uvicorn
    uvicorn --workers 3 topic_cache:app
    curl -X PUT 'http://127.0.0.1:8000/users/7?name=Ada'
    curl http://127.0.0.1:8000/users/7

A worker can crash between its write and its message. So give the entries of a real cache a
lifetime as well.
"""

import asyncio
import os
import sqlite3
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing

from fastapi import FastAPI

import gossip
from gossip.contrib.fastapi import RunningNode, lifespan

cache: dict[str, str | None] = {}


def sql(statement: str, *values: str) -> list[tuple[str]]:
    path = os.path.join(os.environ.get("POOL_FOLDER", "."), "users.db")
    with closing(sqlite3.connect(path, timeout=60)) as database, database:
        database.execute("CREATE TABLE IF NOT EXISTS users (id PRIMARY KEY, name)")
        return database.execute(statement, values).fetchall()


async def drop_changed(changes: gossip.Topic) -> None:
    async for message in changes:
        cache.pop(message.data.decode(), None)


@asynccontextmanager
async def live(app: FastAPI) -> AsyncIterator[None]:
    async with (
        lifespan(lambda: gossip.Node(topics=True))(app),
        asyncio.TaskGroup() as tasks,
        # If messages may be missing, any entry may be old.
        app.state.gossip.topic("users", on_gap=cache.clear) as changes,
    ):
        tasks.create_task(drop_changed(changes))
        yield


app = FastAPI(lifespan=live)


@app.get("/users/{user}")
async def read(user: str) -> dict[str, object]:
    cached = user in cache
    if not cached:
        # No `await` between the read and the store, or a message could pass between them.
        rows = sql("SELECT name FROM users WHERE id = ?", user)
        cache[user] = rows[0][0] if rows else None
    return {"name": cache[user], "cached": cached, "worker": os.getpid()}


@app.put("/users/{user}")
async def write(user: str, name: str, node: RunningNode) -> None:
    sql("REPLACE INTO users VALUES (?, ?)", user, name)
    node.topic("users").publish(user.encode())
