"""A voter whose folder may vanish with its container says so."""

from pathlib import Path

import pytest

import gossip
import gossip.consensus
import gossip.sim
from gossip._admin.connectivity import examine
from gossip._admin.context import AdminContext
from gossip._io import mounts
from gossip.consensus import group as group_module
from gossip.consensus.membership import is_temporary
from tests.support.fake_engine import program
from tests.support.nodes import serf_node

VOLUMES = "/var/lib/kubelet/pods/7/volumes/kubernetes.io~"


@pytest.fixture
def mount(tmp_path, monkeypatch):
    def mount(kind, root="/", at=tmp_path):
        mounts.MOUNTS.write_text(
            "1 0 0:1 / / rw - overlay overlay rw\n"
            f"2 1 8:1 {root} {at} rw shared:1 master:2 - {kind} /dev/a rw\n"
        )

    monkeypatch.setattr(mounts, "MOUNTS", tmp_path / "mountinfo")
    return mount


@pytest.mark.parametrize(
    ("kind", "root", "temporary"),
    [
        ("ext4", "/", False),
        ("xfs", f"{VOLUMES}local-volume/raft", False),
        ("xfs", f"{VOLUMES}empty-dir/raft", True),
        ("tmpfs", "/", True),
        ("overlay", "/", False),
    ],
)
def test_which_disks_are_temporary(monkeypatch, mount, kind, root, temporary):
    monkeypatch.delenv("TMPDIR", raising=False)
    assert not is_temporary(Path("/raft"))  # as on a system without that table
    mount(kind, root, "/raft")
    assert is_temporary(Path("/raft/a")) == temporary
    assert mounts.may_vanish(Path("/raft/a")) == (kind == "overlay")


@pytest.mark.sockets(runs=1)
@pytest.mark.parametrize(
    ("case", "logged", "noted"),
    [("voter", 1, 1), ("loopback", 0, 1), ("spare", 0, 0), ("temporary", 0, 0), ("lasting", 0, 0)],
)
async def test_a_voter_logs_it_once_and_doctor_notes_it(
    tmp_path, monkeypatch, caplog, mount, case, logged, noted
):
    async def no_problems(context):
        return []

    async def healthy(context):
        return "well"

    program(tmp_path, monkeypatch)
    mount("ext4" if case == "lasting" else "overlay")
    monkeypatch.setattr(group_module, "is_temporary", lambda folder: case == "temporary")
    monkeypatch.setattr(group_module, "is_loopback", lambda host: case == "loopback")
    monkeypatch.setattr("gossip._admin.connectivity.raft_problems", no_problems)
    monkeypatch.setattr("gossip._admin.connectivity.describe_healthy_group", healthy)
    voters = ["b"] if case == "spare" else ["a", "b"]
    async with serf_node("a") as node, gossip.consensus.Group(node, directory=tmp_path) as group:
        for term in 1, 2:
            state = {"group": "g", "leader": "b", "missing": "", "process": 1}
            await group._engine.call("elect", state | {"term": term, "voters": voters})
        checkup = await examine(AdminContext(node, group=group), ())
    assert caplog.text.count("set raft_voter = false") == logged
    assert [each.code for each in checkup.problems] == ["raft-folder"] * noted
    assert checkup.raft == "well"


@gossip.sim.test(seeds=1)
async def test_a_simulated_voter_ignores_the_disk_of_the_test(world, caplog, mount):
    mount("overlay")  # as in a container of CI
    async with (
        gossip.Node("a") as node,
        gossip.consensus.Group(node, directory="/var/lib/app/raft", expect=1) as group,
    ):
        assert (await group.wait_for_leader()).voters == ("a",)
    assert "raft_voter" not in caplog.text
