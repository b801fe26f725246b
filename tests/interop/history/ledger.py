"""A client in the network of one agent, for what a recovery must keep. Unlike the clients of the
load it never overwrites a key, so a lost write stays lost. It prints one line of JSON."""

from __future__ import annotations

import json
import sys
from typing import Any

from tests.interop.history.client import Client

ROUNDS = 10


def told(client: Client, method: str, path: str, body: Any = None) -> Any:
    """Asks until the agent has a leader, and the key."""
    while (answer := client.ask(method, path, body))[0] != 200:
        pass
    return json.loads(answer[1])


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


if __name__ == "__main__":
    port, action, argument = sys.argv[1:]
    print(json.dumps({"work": work, "stored": stored}[action](Client("", int(port)), argument)))
