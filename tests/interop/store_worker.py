"""A worker with each kind of data that a store keeps. `lab.child` drives it.

Arguments: its name, its address, its store, and its seeds. It stops at the command `stop`.
"""

import asyncio
import json
import logging
import sys
from dataclasses import dataclass, field
from datetime import date, datetime

import gossip

NAME = sys.argv[1]
SECONDS_MAX = 50


@dataclass
class Room:
    lines: list[tuple[date, str]] = field(default_factory=list)


app = gossip.App("chat")
rooms = gossip.Entries[str, Room]()
coupons = gossip.Entries[str, int]({"used": 50, "unused": 10})
logins = app.limit("logins", 10, per=30 * 86400)  # no count ends during a test


@app.function(timeout=SECONDS_MAX, handover=rooms)
async def say(room: str, line: str) -> tuple[str, list[str]]:
    rooms.setdefault(room, Room()).lines.append((date(2030, 1, 2), line))
    return NAME, [text for _, text in rooms[room].lines]


@app.function(timeout=SECONDS_MAX, handover=rooms)
async def close(room: str) -> None:
    del rooms[room]


@app.function(timeout=SECONDS_MAX, expire_after=3600, handover=coupons)
async def coupon(code: str, redeem: bool) -> int:
    return coupons.pop(code, 0) if redeem else coupons.get(code, 0)


@app.every(1, grace=600)
async def tick(slot: datetime) -> None:
    write(event="ran", slot=round(slot.timestamp()))


def write(**line):
    print(json.dumps(line), flush=True)


async def carry_out(node, do, key="", text=""):
    match do:
        case "say":
            return await say.at_owner(key, text)
        case "close":
            await close.at_owner(key)
        case "coupon":
            return await coupon.at_owner(key, text == "redeem")
        case "take":
            return (await logins.take(key)).remaining
        case "set":
            node.state.shared[key] = text.encode()
        case "shared":
            return {key: value.decode() for key, value in node.state.shared.items()}
        case "problems":
            return [each.text for each in node.problems() if each.code == "store"]


async def main(name, bind, store, *seeds):
    lines = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(lines)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, sys.stdin)
    node = gossip.Node(name, bind=bind, store=store, seeds=[*seeds], state=True)
    async with node, app.run(node):
        write(event="started")
        async for line in lines:
            command = json.loads(line)
            write(reply=command.pop("id"), value=await carry_out(node, **command))
            if command["do"] == "stop":
                break


if __name__ == "__main__":
    logging.basicConfig(format="- %(levelname)s %(message)s")
    asyncio.run(main(*sys.argv[1:]))
