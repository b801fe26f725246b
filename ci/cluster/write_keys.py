"""write_keys.py FOLDER: writes keys as a client of a Raft group until SIGTERM, and then checks that
the group has each acknowledged write. The environment names the pool."""

import asyncio
import signal
import sys

import gossip
import gossip.consensus

WRITES_MAX = 3600


async def main(folder: str) -> bool:
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    async with (
        gossip.Node("writer") as node,
        gossip.consensus.Group(node, directory=folder, voter=False) as group,
    ):
        await group.map.set("first", b"first", timeout=120)
        print("running", flush=True)
        written, failed = ["first"], 0
        for key in map(str, range(WRITES_MAX)):
            try:
                await group.map.set(key, key.encode())
                written.append(key)
            except gossip.TimeoutExpired:
                failed += 1
            if stop.is_set():
                break
            await asyncio.sleep(0.25)
        entries = {key: await group.map.get(key) for key in written}
    lost = sum(entry is None or entry.value != key.encode() for key, entry in entries.items())
    print(f"{len(written)} writes, {lost} lost, {failed} timed out")
    return stop.is_set() and not (lost or failed)


if __name__ == "__main__":
    sys.exit(not asyncio.run(main(sys.argv[1])))
