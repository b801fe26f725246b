"""A denial that is set again keeps its new stamp through a restart."""

import pytest

from gossip.catalog import Intentions
from tests.support.nodes import serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


@pytest.mark.parametrize("setting", ["store", "state_path"])
async def test_another_member_saves_the_new_stamp(setting, tmp_path, monkeypatch):
    monkeypatch.setattr("gossip.catalog.intention_store.RENEW_SECONDS", -1)
    monkeypatch.setattr("gossip._io.limits.STATE_FILE_PAUSE", 0.01)
    saving = {"state": True, setting: str(tmp_path / "saved")}

    def row(node):
        return node.state.shared._access.read().get(b"", b"intention/web/db")

    async with serf_node("keeper", **saving) as keeper:
        Intentions(keeper).set("web", "db", allowed=False)
        saver = keeper._serf._file or keeper._serf._stored
        await until(lambda: saver._cursor[0] == keeper.state.index)
        *_, first_stamp = row(keeper)
        async with serf_node("writer", keeper, state=True) as writer:
            await until(lambda: row(writer))
            Intentions(writer).set("web", "db", allowed=False)
            *_, stamp = row(writer)
            await until(lambda: stamp in row(keeper))
    async with serf_node("keeper", **saving) as restarted:
        assert row(restarted)[-1] == stamp > first_stamp
