"""`gossip keys rotate` in a pool of which a member has failed."""

import asyncio
import os
import sys
from contextlib import ExitStack

import pytest

import gossip
from tests.io.nodes import SLOW_ENOUGH, next_of
from tests.rpc import agents


@pytest.mark.parametrize(
    ("typed", "options", "rotates"),
    [(None, [], True), (b"n\n", [], False), (b"n\n", ["--yes"], True)],
    ids=["script", "declined", "yes"],
)
async def test_failed_members_are_named_and_only_a_terminal_is_asked(
    tmp_path, typed, options, rotates
):
    old, new, file = gossip.generate_key(), gossip.generate_key(), tmp_path / "new.key"
    file.write_text(gossip.encode_key(new))
    async with agents.agent(key=old, **SLOW_ENOUGH) as server:
        events = server.node.events(gossip.MemberFailed)
        async with agents.node("db-1", server.node, key=old) as db:
            await server.node.wait_for(2)
            await db.close()
        await next_of(events, gossip.MemberFailed)
        with ExitStack() as opened:
            source = asyncio.subprocess.DEVNULL
            if typed:
                keyboard, source = os.openpty()
                opened.callback(os.close, keyboard)
                opened.callback(os.close, source)
                os.write(keyboard, typed)
            command = await asyncio.create_subprocess_exec(
                *(sys.executable, "-m", "gossip", "keys", "rotate", str(file), *options),
                f"--rpc-addr={server.address}",
                stdin=source,
                stdout=asyncio.subprocess.DEVNULL,
                stderr=asyncio.subprocess.PIPE,
            )
            _, said = await command.communicate()
        assert b"1 failed member: db-1" in said
        assert (command.returncode == 0) == rotates
        assert server.node.keyring.keys == (new if rotates else old,)
