"""A client in the network of one agent, for what a recovery must keep. Unlike the clients of the
load it never overwrites a key, so a lost write stays lost. It prints one line of JSON."""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import Callable
from typing import Any

from tests.interop.history.client import PAUSE, Client
from tests.support.waiting import until

ROUNDS = 10


def poll(condition: Callable[[], Any]) -> Any:
    return asyncio.run(until(condition, seconds=60, every=PAUSE))


def told(client: Client, method: str, path: str, body: Any = None) -> Any:
    """Asks until the agent has a leader, and the key."""

    def answer() -> bytes | None:
        status, data = client.ask(method, path, body)
        return data if status == 200 else None

    return json.loads(poll(answer))


def work(client: Client, prefix: str) -> dict[str, list[Any]]:
    """Writes new keys, and takes a lock for each: the keys, and the tokens of the lock."""
    done: dict[str, list[Any]] = {"keys": [], "LockIndex": [], "ModifyIndex": []}
    session = told(client, "PUT", "session/create", {"LockDelay": "0s"})["ID"]
    for number in range(ROUNDS):
        assert told(client, "PUT", f"kv/fenced?acquire={session}", "held")
        [row] = told(client, "GET", "kv/fenced")
        told(client, "PUT", f"kv/fenced?release={session}")
        assert told(client, "PUT", f"kv/ledger/{prefix}/{number}", "1")
        done["keys"].append(f"ledger/{prefix}/{number}")
        for token in "LockIndex", "ModifyIndex":
            done[token].append(row[token])
    return done


def stored(client: Client, last: str) -> Any:
    """The keys in the agent's own copy, once that has the key `last`."""
    told(client, "GET", f"kv/{last}?stale")
    return told(client, "GET", "kv/ledger/?keys&stale")


def refusal(client: Client, key: str) -> Any:
    """Waits until the agent says that it has stopped serving. Until then it must serve nothing."""

    def answer() -> str | None:
        status, data = client.ask("GET", f"kv/{key}")
        assert status not in (200, 404), data
        return data.decode() if b"has stopped serving" in data else None

    return poll(answer)


def voters(client: Client, former_id: str) -> Any:
    """Waits until the group has three voters, none with this ID. Returns their IDs by name."""

    def answer() -> dict[str, str] | None:
        status, data = client.ask("GET", "operator/raft/configuration")
        servers = json.loads(data)["Servers"] if status == 200 else []
        names = {each["ID"]: each["Node"] for each in servers if each["Voter"] and each["Address"]}
        if len(names) != 3 or former_id in names:
            return None
        return {name: voter_id for voter_id, name in names.items()}

    return poll(answer)


if __name__ == "__main__":
    port, action, argument = sys.argv[1:]
    act = {"work": work, "stored": stored, "refusal": refusal, "voters": voters}[action]
    print(json.dumps(act(Client("", int(port)), argument)))
