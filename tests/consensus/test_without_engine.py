"""`gossip.consensus` where no engine is installed, and what it makes of the words of gossip."""

import subprocess
import sys

import pytest

import gossip
import gossip.consensus
import gossip.consensus.blocking
from gossip._serf.tags import encode_tags
from gossip.consensus.membership import is_temporary
from gossip.consensus.peer_discovery import CHANGES, Servers, peer_of, set_tag, tag_of


def test_a_group_without_an_engine_names_the_command_that_installs_it(monkeypatch, tmp_path):
    monkeypatch.setitem(sys.modules, "gossip_raft", None)
    with pytest.raises(gossip.consensus.EngineError, match=r"pip install \./engine"):
        gossip.consensus.Group(gossip.Node("a", bind="127.0.0.1:0"), directory=tmp_path)


@pytest.mark.parametrize(
    ("variable", "folder", "wanted"),
    [
        ("", "/tmp/app/raft", True),
        ("/scratch/", "/scratch/raft", True),
        ("/scratch", "/tmp/raft", True),
        ("/scratch", "/scratchpad/raft", False),
        ("", "/var/lib/raft", False),
    ],
)
def test_a_folder_under_tmp_or_tmpdir_is_temporary(monkeypatch, variable, folder, wanted):
    monkeypatch.setenv("TMPDIR", variable)
    monkeypatch.chdir("/")
    assert is_temporary(folder) == wanted


def test_a_link_to_a_lasting_disk_is_not_temporary(tmp_path):
    (tmp_path / "disk").symlink_to("/var/lib")
    assert not is_temporary(tmp_path / "disk/raft")


def test_gossip_alone_loads_nothing_of_it():
    program = "import gossip, sys; print(any('consensus' in name for name in sys.modules))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert done.stdout == "False\n", done.stderr


def member(name, tags, status=gossip.Status.ALIVE):
    return gossip.Member(name, gossip.Address("127.0.0.1", 7946), encode_tags(tags), status)


def test_servers_are_the_living_members_that_say_so():
    now = {}
    servers, id = Servers("own", "raft", now.get), "a1" * 8
    told = tag_of(4000, id, "")
    members = [member("own", {"raft": told}), member("a", {"raft": told}), member("b", {})]
    broken = ["", "x", "1 2", f"99999 {id} -", f"٣ {id} -"]
    members += [member(f"c{n}", {"raft": text}) for n, text in enumerate(broken)]
    assert servers.handle_event(gossip.MembersSnapshot(tuple(members)))
    expected = {"id": id, "name": "a", "address": "127.0.0.1:4000", "group": "", "alive": True}
    assert servers.peers == [expected]
    assert not servers.handle_event(gossip.MemberUpdated(member("b", {"role": "web"})))
    gone = member("a", {"raft": told}, gossip.Status.FAILED)
    assert servers.handle_event(gossip.MemberFailed(gone, "b", 0, 0.0))
    assert servers.peers == [expected | {"alive": False}]
    now["a"] = member("a", {"raft": told})
    assert servers.handle_event(gossip.MemberJoined(member("a", {}))), (
        "what was held back is out of date"
    )
    assert servers.peers == [expected]


async def test_what_a_server_says_of_itself_stays_when_the_tags_are_replaced():
    async with gossip.Node("a", bind="127.0.0.1:0", tags={"role": "web"}) as node:
        await set_tag(node, "raft", tag_of(4000, "a1" * 8, ""))
        for change in (node.update_tags({"role": "db"}), node.set_tags({"zone": "b"})):
            await change
            assert peer_of(node.local_member, "raft")["address"] == "127.0.0.1:4000"
        assert node.tags == node.local_member.tags == {"zone": "b"}
        await set_tag(node, "raft", None)
        assert peer_of(node.local_member, "raft") is None


async def test_a_program_can_take_away_every_tag_that_it_gave():
    async with gossip.Node("a", bind="127.0.0.1:0", tags={"gs": "1"}) as node:
        await node.set_tags({})
        assert node.local_member.meta == encode_tags({})


@pytest.mark.parametrize("coalesce", [0.0, 0.1])
async def test_only_groups_see_that_a_server_has_come(coalesce):
    settings = gossip.NodeConfig(
        name="a", bind="127.0.0.1:0", coalesce_period=coalesce, quiescent_period=coalesce / 2
    )
    async with (
        gossip.Node.from_config(settings) as a,
        gossip.Node("b", bind="127.0.0.1:0", seeds=[str(a.address)]) as b,
    ):
        await a.wait_for(2, timeout=10)
        users = a.events(gossip.MemberUpdated, snapshot=False)
        everything = a.events(snapshot=False)
        servers, following = Servers("a", "raft", a.member), a.events(*CHANGES)
        await set_tag(b, "raft", tag_of(4000, "a1" * 8, ""))
        while not servers.peers:
            servers.handle_event(await following.get(timeout=10))
        await b.update_tags(role="db")
        assert (await users.get(timeout=10)).member.tags == {"role": "db"}
        seen = await everything.get(timeout=10)
        while not isinstance(seen, gossip.MemberUpdated):
            seen = await everything.get(timeout=10)
        assert seen.member.tags == {"role": "db"}
        assert a.stats().events["member_updated"] == 1


@pytest.mark.parametrize("name", ["Group", "Map"])
def test_the_blocking_classes_have_the_calls_of_their_twins(name):
    ours, twin = getattr(gossip.consensus.blocking, name), getattr(gossip.consensus, name)
    assert {call for call in vars(twin) if not call.startswith("_")} <= set(dir(ours))
