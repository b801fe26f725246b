"""An agent that gets `--raft` serves the keys from before, and no deleted key returns."""

import shutil
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.support.http_client import ask


@pytest.mark.cell(2, seconds=15)
async def test_a_new_group_gets_the_keys_of_the_pool_once():
    with tempfile.TemporaryDirectory() as place, closing(Network()) as network:
        a = Agent("a", network.host(1), Path(place))
        try:
            await a.start()
            await a.says("kv/%ff", b"no group takes this key")
            for number in range(200):
                await a.says(f"kv/{number}?flags=7", b"red")
            await a.stop()
            a.options += [f"--raft={place}/a/raft", "--raft-expect=1"]
            await a.start()
            rows = (await a.says("kv/?recurse")).json
            assert [(row["Value"], row["Flags"]) for row in rows] == [("cmVk", 7)] * 200
            assert any("is not copied" in line for line in a.log)
            await ask(a.address, "kv/?recurse", method="DELETE")
            await a.stop()
            shutil.rmtree(f"{place}/a/raft")
            await a.start()
            await a.says("session/list")
            assert (await ask(a.address, "kv/?recurse")).status == 404
        finally:
            await a.close()
