"""The messages about owners in a join, a stop and a crash, compared with the files in dialogues/.

A change of the protocol shows as a diff of those files. After an intended change, delete them, and
run this test to record them again.
"""

import asyncio
from collections import defaultdict
from pathlib import Path

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.ownership.status import Status, decode_role
from gossip._app.ownership.view import Servers
from gossip._app.values.codec import unpack
from tests.app.pool import Pool

DIALOGUES = Path(__file__).with_name("dialogues")


def declare(app, worker):
    @app.function(handover=gossip.Entries[str, int]())
    async def count(page: str) -> None:
        pass

    @app.every(86_400)  # only a feature with copies syncs after a crash
    async def report() -> None:
        pass


def describe_status(fields, digest, rows, vouch):
    """Leaves out the values of terms and IDs, which are random."""
    status = Status(*fields)
    role = decode_role(status.role)
    flags = "seen", "released", "acknowledged", "syncs", "synced", "held"
    words = [role.phase, f"v{role.version}", *(flag for flag in flags if getattr(status, flag))]
    if rows:
        words.append("list=" + ",".join(unpack(row)[0] for row in unpack(rows)[1]))
    if vouch:
        words.append("vouch=" + ",".join(each["name"] for each in unpack(vouch)))
    return " ".join(words)


@pytest.mark.parametrize("form", ["small", "large"])
@pytest.mark.parametrize("change", ["join", "stop", "crash"])
def test_the_messages_about_owners_are_the_recorded_ones(monkeypatch, change, form):
    received, dispatch = defaultdict(list), AppContext.dispatch

    def record(app, peer, id, data):
        kind, *body = unpack(data)
        feature, _, message = kind.partition(".owners.")
        if message:
            text = describe_status(*body) if message == "status" else message
            received[f"{feature}: {peer.name} to {app.local.name}"].append(text)
        dispatch(app, peer, id, data)

    async def story(world):
        world.network(delay=(0.005, 0.005))
        pool = Pool(world, declare)
        for _ in range(2 if change == "join" else 3):
            [last] = await pool.add()
            await asyncio.sleep(3)
        monkeypatch.setattr(AppContext, "dispatch", record)
        if change == "join":
            await pool.add()
        elif change == "stop":
            await pool.stop(last)
        else:
            owner, _, third = map(pool.workers.get, Servers(pool.workers).ranking(b"report"))
            world.block_loop(third.host, 1.1)  # so that chance does not decide who notices first
            pool.kill(owner)
        await asyncio.sleep(3)
        return "".join("\n  ".join([pair, *received[pair]]) + "\n" for pair in sorted(received))

    monkeypatch.setattr(limits, "FEW_MEMBERS", 0 if form == "large" else 32)
    monkeypatch.setattr(limits, "JOB_SUCCESSORS", 1)
    dialogue, path = gossip.sim.World(1).play(story), DIALOGUES / f"{change}-{form}.txt"
    if not path.exists():
        path.write_text(dialogue)
        pytest.fail(f"recorded {path}: review and commit it")
    assert dialogue == path.read_text()
