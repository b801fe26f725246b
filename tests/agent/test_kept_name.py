"""An agent with a data folder and without `--name` keeps its name across a restart."""

import signal
import socket

import pytest

import gossip
from gossip.agent.kept_name import with_kept_name
from tests.support.agent_process import agent
from tests.support.nodes import SERF, own_loopback
from tests.support.waiting import until

HOST = socket.gethostname()


@pytest.fixture(autouse=True)
def _no_name(monkeypatch):
    monkeypatch.delenv("GOSSIP_NAME", raising=False)


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
async def test_the_name_lasts_beside_a_worker_and_without_it(tmp_path, caplog):
    bind = f"{own_loopback()}:7946 or free"
    options = "--bind", bind, "--data-dir", str(tmp_path)

    def others(node):
        return [each.name for each in node.members() if each.name != node.name]

    async with gossip.Node(
        **SERF | {"bind": bind, "probe_interval": 0.5, "probe_timeout": 0.4}
    ) as worker:
        for _ in range(2):
            async with agent(*options) as started:
                await until(lambda: len(worker.alive()) == 2)
                [name] = others(worker)
                assert str(worker.member(name).address) == started.address
                started.signal(signal.SIGQUIT)
                assert (await started.end())[0] == 0
            await until(lambda: len(worker.alive()) == 1)
    assert "it ended without leaving" in caplog.text
    assert "crashed" not in caplog.text

    async with agent(*options), gossip.Node(**SERF | {"bind": bind}) as later:
        assert [each.name for each in later.alive() if each.name != later.name] == [name]


@pytest.mark.sockets(runs=1)
async def test_it_is_the_host_name_on_the_bind_port_and_differs_between_new_agents(tmp_path):
    """Their folders have the same path, as in containers."""
    config = gossip.NodeConfig(**SERF | {"bind": f"{own_loopback()}:7946-7950"})
    a, b, c = (gossip.Node.from_config(with_kept_name(config, tmp_path)) for _ in range(3))
    async with a, b, c:
        assert a.name == HOST
        assert len({a.name, b.name, c.name, f"{HOST}-7947", f"{HOST}-7948"}) == 5


@pytest.mark.parametrize("saved", [b"original-12ab34\n", b"", b"\xff\x00"])
def test_the_file_of_a_cloned_machine_or_a_damaged_one_is_ignored(tmp_path, saved):
    (tmp_path / "name").write_bytes(saved)
    assert with_kept_name(gossip.NodeConfig(), str(tmp_path)).name == HOST


def test_a_given_name_wins(tmp_path, monkeypatch):
    (tmp_path / "name").write_text(f"{HOST}-12ab34\n")
    assert with_kept_name(gossip.NodeConfig(), str(tmp_path)).name == f"{HOST}-12ab34"
    assert with_kept_name(gossip.NodeConfig(name="a"), str(tmp_path)).name == "a"
    monkeypatch.setenv("GOSSIP_NAME", "b")
    assert gossip.Node.from_config(with_kept_name(gossip.NodeConfig(), str(tmp_path))).name == "b"
