"""What `gossip doctor` finds, and what it concludes from that."""

from __future__ import annotations

import asyncio
import errno
import io
import json
import re
import resource
import socket
from dataclasses import astuple, replace

import pytest
from click.testing import CliRunner

import gossip
from gossip._admin import file_problems
from gossip._admin.doctor import diagnose, summary, unchecked_codes
from gossip._admin.pool_problems import pool_problems
from gossip._admin.why import explain
from gossip._runtime.remote import remote_probe
from gossip._runtime.remote.report_request import decode_problem
from gossip._serf.tags import encode_tags
from gossip.cli._output import Output
from gossip.cli.doctor import report
from gossip.cli.doctor.seed import interpret as judge_seed
from gossip.cli.main import main
from gossip.consensus.peer_discovery import SPARE_MARK, describe_lost_quorum, tag_of
from gossip.members import in_batches
from gossip.rpc import Checkup, Client, Path, PoolMember, Why
from tests.support import nodes
from tests.support import rpc_agents as agents
from tests.support.nodes import serf_node

OWN = gossip.Address("10.0.0.11", 7946)
DB = gossip.Address("10.0.0.22", 7946)
FINE = Path("web-2", gossip.Address("fd00::2", 7946), True, True, True, "connected", 1400, 0.1)


def examined(*paths: Path, **more: object) -> Checkup:
    return replace(Checkup("web-1", OWN, True, 0, 1400, paths, ()), **more)


def codes_of(found: Checkup) -> list[str]:
    return [each.code for each in diagnose(found)]


@pytest.mark.parametrize(
    ("udp", "back", "tcp", "others", "codes"),
    [
        (True, True, True, False, []),
        (True, False, True, False, []),
        (True, True, False, False, ["tcp-out"]),
        (False, True, True, False, ["udp-out"]),
        (False, True, False, False, ["udp-out", "tcp-out"]),
        (False, False, True, True, ["udp-in"]),
        (False, False, True, False, ["udp-out"]),
        (False, False, False, False, ["no-path"]),
    ],
)
def test_a_fault_is_named_by_the_ways_that_are_left(udp, back, tcp, others, codes) -> None:
    assert codes_of(examined(FINE, Path("db-2", DB, udp, back, tcp, others=others))) == codes


def test_the_line_to_run_opens_the_path_at_the_right_end() -> None:
    (out,) = diagnose(examined(FINE, Path("db-2", DB, False, True, True)))
    rule = "nft insert rule inet filter input ip saddr 10.0.0.11 udp dport 7946 accept"
    assert (out.at, out.line) == ("db-2", rule)
    elsewhere = Path("db-2", DB, True, True, False, source="10.9.0.1")
    assert "ip saddr 10.9.0.1 tcp" in next(diagnose(examined(FINE, elsewhere))).line
    deaf = [Path(name, DB, False, False, True) for name in ("db-1", "db-2")]
    (firewall,) = diagnose(examined(*deaf))
    rule = "nft insert rule inet filter input udp dport 7946 accept"
    assert (firewall.code, firewall.at, firewall.line) == ("udp-in", "web-1", rule)
    uncalled = Path("db-2", DB, True, True, True, "no answer in 3 s")
    (one,) = diagnose(examined(FINE, uncalled))
    rule = "nft insert rule inet filter input ip saddr 10.0.0.22 tcp dport 7946 accept"
    assert (one.code, one.at, one.line) == ("tcp-in", "web-1", rule)
    (all_of_them,) = diagnose(examined(uncalled, replace(uncalled, name="db-1")))
    assert (all_of_them.code, "saddr" in all_of_them.line) == ("tcp-in", False)


def test_no_firewall_is_blamed_for_a_worker_that_is_stopped() -> None:
    blocked = gossip.Problem(0.0, "blocked", "", "it does not answer", worker="db-2")
    paths = [Path(name, DB, False, True, True) for name in ("db-2", "db")]
    found = diagnose(examined(FINE, *paths, problems=(blocked,)))
    assert [(each.code, each.at) for each in found] == [("udp-out", "db"), ("blocked", "")]


def test_a_rule_for_an_unstable_member_comes_with_a_doubt() -> None:
    unstable = gossip.Problem(0.0, "unstable", "db-2", "db-2 is unstable")
    paths = [Path(name, DB, True, True, False) for name in ("db-1", "db-2")]
    certain, doubted, _ = diagnose(examined(FINE, *paths, problems=(unstable,)))
    assert "unstable" not in certain.text
    assert "is unstable, so open the port only if" in doubted.text
    assert doubted.line == certain.line


def test_an_address_that_nobody_has_is_the_only_fault_told() -> None:
    lost = Path("db-2", DB, udp=True, back=False, tcp=True)
    assert codes_of(examined(lost, lost, local=False)) == ["advertise"]
    assert codes_of(examined(lost, FINE, local=False)) == []  # behind a port mapping


def test_a_wrong_address_is_told_and_no_firewall_is_blamed_for_it() -> None:
    def noticed(name: str) -> gossip.Problem:
        return gossip.Problem(0.0, "advertise", name, f"{name} is at 10.0.0.9: set `advertise`")

    deaf = [Path(name, DB, False, False, True) for name in ("db-1", "db-2")]
    (own,) = diagnose(examined(*deaf, problems=(noticed("web-1"),)))
    assert (own.code, own.text) == ("advertise", "web-1 is at 10.0.0.9: set `advertise`")
    assert codes_of(examined(FINE, problems=(noticed("web-1"),))) == []  # it was, but is mended
    theirs = diagnose(examined(FINE, *deaf, problems=(noticed("db-1"),)))
    assert [(each.code, "db-1" in each.text) for each in theirs] == [
        ("advertise", True),
        ("udp-out", False),
    ]
    (same, *rest) = diagnose(examined(FINE, replace(deaf[0], address=OWN)))
    assert (same.code, rest) == ("advertise", [])
    assert "db-1 and this node advertise the same address, 10.0.0.11:7946" in same.text


def test_what_the_node_has_noticed_is_told_with_what_to_do() -> None:
    def problem(code: str, times: int = 1) -> gossip.Problem:
        return gossip.Problem(0.0, code, "10.0.0.9", "it is wrong", times)

    known = tuple(map(problem, ("key", "label", "name", "buffer", "late")))
    found = list(diagnose(examined(FINE, problems=known)))
    assert [(each.code, each.level) for each in found] == [
        ("key", "FAIL"),
        ("label", "FAIL"),
        ("name", "FAIL"),
        ("buffer", "WARN"),
    ]  # a process may stand still once
    assert codes_of(examined(FINE, problems=(problem("late", 3),))) == ["late"]
    [late] = diagnose(checkup := examined(FINE, health=3))
    assert (late.code, checkup.name in late.text) == ("late", True)


def test_members_that_failed_come_first_and_what_is_over_last() -> None:
    known = (
        gossip.Problem(0.0, "over", "key", "until 07:19:03 another key at 10.0.0.9"),
        gossip.Problem(0.0, "buffer", "", "packets were lost"),
        gossip.Problem(0.0, "members", "db 2", "2 of 5 members failed: db 2, db-1", 2),
    )
    found = list(diagnose(examined(FINE, replace(FINE, udp=False, back=True), problems=known)))
    assert [(each.code, each.level) for each in found] == [
        *(("members", "FAIL"), ("udp-out", "FAIL"), ("buffer", "WARN"), ("key", "OVER"))
    ]
    assert found[0].text.endswith("db 2, db-1: gossip why 'db 2'")
    assert summary(found) == "2 failures, 1 warning"
    assert summary(found[-1:]) == "nothing is wrong"


async def test_a_key_that_was_mended_is_told_with_its_time() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        sealed = agents.node("db-1", server.node, retry_join=10, key=gossip.generate_key())
        async with sealed:
            assert codes_of(await client.examine()) == ["key"]
        async with agents.node("db-1", server.node):
            await server.node.wait_for(2)
            (over,) = diagnose(await client.examine())
            assert (over.code, over.level) == ("key", "OVER")
            assert re.fullmatch(r"until \d\d:\d\d:\d\d another key at 127.0.0.1", over.text)


async def test_a_name_that_only_one_node_still_has_is_over() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        conflicts = server.node.events(gossip.NameConflict)
        async with agents.node("twin", server.node):
            async with agents.node("twin", enable_name_conflict_resolution=False) as second:
                await second.join(str(server.node.address))
                await nodes.next_of(conflicts, gossip.NameConflict)
                assert codes_of(await client.examine()) == ["name"]
            (over,) = diagnose(await client.examine())
            assert (over.code, over.level) == ("name", "OVER")
            assert over.text.endswith("two nodes were called twin")


async def test_files_that_cannot_be_written_or_have_another_key_are_named(
    tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Full(io.BytesIO):
        def write(self, data: object) -> int:
            raise OSError(errno.ENOSPC, "No space left on device")

    file = tmp_path / "key"
    file.write_text(gossip.encode_key(gossip.generate_key()))
    file.chmod(0o600)
    fields = {"key_file": file, "snapshot_path": tmp_path / "snapshot"}
    async with (
        agents.agent(auth_key="k", **fields) as server,
        Client(str(server.address), auth_key="k") as client,
    ):
        assert codes_of(await client.examine()) == []
        file.write_text(gossip.encode_key(gossip.generate_key()))
        monkeypatch.setattr(file_problems, "TemporaryFile", lambda **_: Full())
        disk, key = diagnose(await client.examine())
    assert (disk.code, disk.level, key.code, key.level) == ("disk", "FAIL", "key-file", "WARN")
    assert disk.text.startswith(
        f"{tmp_path}: nothing can be written there: no space left on device;"
    )


async def test_a_key_file_that_has_become_huge_is_reported(tmp_path) -> None:
    (file := tmp_path / "key").write_text(gossip.encode_key(gossip.generate_key()))
    async with (
        agents.agent(auth_key="k", key_file=file) as server,
        Client(str(server.address), auth_key="k") as client,
    ):
        file.write_text("x" * (1 << 20))
        [finding] = diagnose(await client.examine())
    assert (finding.code, "far too large" in finding.text) == ("key-file", True)


def test_a_machine_that_is_cut_off_is_not_called_late() -> None:
    dead = replace(FINE, udp=False, back=False, tcp=False, called="")
    assert codes_of(examined(dead, health=8)) == ["no-path"]
    assert codes_of(examined(health=8)) == []


async def test_an_agent_that_has_hardly_any_files_left_says_so(monkeypatch) -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        assert codes_of(await client.examine()) == []
        monkeypatch.setattr(resource, "getrlimit", lambda _: (8, 8))
        (found,) = diagnose(await client.examine())
        assert (found.code, found.level, "LimitNOFILE" in found.text) == ("files", "WARN", True)


def test_a_step_of_the_clock_that_the_node_has_not_followed_is_a_warning() -> None:
    [finding] = diagnose(examined(problems=(gossip.Problem(0, "clock", "", "300 s behind"),)))
    assert (finding.code, finding.level, finding.text) == ("clock", "WARN", "300 s behind")


def test_narrow_paths_and_wrong_clocks_are_warnings() -> None:
    (narrow,) = diagnose(examined(FINE, replace(FINE, name="db-2", size=960)))
    assert (narrow.code, "udp_buffer_size=960" in narrow.text) == ("mtu", True)
    (there,) = diagnose(examined(FINE, replace(FINE, name="db-2", ahead=-7.0)))
    assert (there.at, there.level, there.text) == (
        "db-2",
        "WARN",
        "the clock of db-2 is 7 s behind",
    )
    late = replace(FINE, ahead=7200.0)
    (here,) = diagnose(examined(late, replace(late, name="db-2")))
    assert (here.at, here.level) == ("web-1", "FAIL")
    assert here.text == "the clock of web-1 is 7200 s behind"


@pytest.mark.parametrize(
    ("variant", "level", "start"),
    [
        ("http", "WARN", "the HTTP certificate, CN=a, ended"),
        ("http-expired", "FAIL", "the HTTP certificate, CN=a, ended"),
        ("expired", "FAIL", "CN=a ended"),
        ("", "WARN", "CN=a ended"),
        ("of a later release", "WARN", "CN=a ended"),
    ],
)
def test_the_variant_of_a_problem_decides_its_finding_and_not_its_text(variant, level, start):
    problem = gossip.Problem(0.0, "cert", "CN=a", "ended", variant=variant)
    (found,) = diagnose(examined(problems=(problem,)))
    assert (found.level, found.text.partition(":")[0]) == (level, start)


def test_a_problem_is_read_from_a_sender_with_fewer_fields_or_more() -> None:
    whole = gossip.Problem(1.0, "name", "a", "text", 2, "variant", ("10.0.0.1:1",), "worker")
    row = json.loads(json.dumps(astuple(whole)))
    assert decode_problem(row) == decode_problem([*row, "more"]) == whole
    assert decode_problem(row[:5]).as_dict() == {
        "at": 1.0,
        "code": "name",
        "where": "a",
        "text": "text",
        "times": 2,
    }


@pytest.mark.parametrize(
    ("left", "away", "is_lost"), [(1, 0, False), (2, 1, False), (1, 1, True), (2, 2, True)]
)
def test_half_of_a_group_is_no_majority(left: int, away: int, is_lost: bool) -> None:
    meta = encode_tags({"raft": tag_of(4000, "1" * 16, "2" * 16)})
    statuses = [gossip.Status.ALIVE] * left + [gossip.Status.FAILED] * away
    members = [gossip.Member("a", DB, meta=meta, status=status) for status in statuses]
    assert bool(describe_lost_quorum(members, "raft")) == is_lost
    spare = encode_tags({"raft": tag_of(4000, "3" * 16, "2" * 16), "raft-spare": SPARE_MARK})
    for status in gossip.Status.ALIVE, gossip.Status.FAILED:  # spares do not count
        spares = [gossip.Member("b", DB, meta=spare, status=status)] * 5
        assert bool(describe_lost_quorum(members + spares, "raft")) == is_lost


def test_what_nobody_could_be_asked_about_is_not_called_well() -> None:
    assert unchecked_codes(examined(FINE)) == set()
    go_member = Path("db-2", DB, True, True, True, size=1400)
    assert unchecked_codes(examined(go_member)) == {"tcp-in", "clock"}
    assert {"udp-in", "mtu", "clock"} < unchecked_codes(examined())


def test_questions_name_whom_they_ask_however_many_that_are() -> None:
    names = [f"web-{number}" for number in range(100)] + ["x" * 255]
    batches = list(in_batches(names, 200))
    assert [name for batch in batches for name in batch] == names
    assert all(sum(len(name) + 3 for name in batch) <= 200 for batch in batches[:-1])
    assert (batches[-1], list(in_batches([], 200))) == (("x" * 255,), [])


def test_a_name_does_no_harm_in_a_line_that_is_copied() -> None:
    name = "db-1; reboot"
    (found,) = diagnose(examined(Path(name, DB, False, False, False)))
    assert found.text.endswith("gossip why 'db-1; reboot'")
    gone = PoolMember(gossip.Member(name, DB, status=gossip.Status.FAILED))
    assert explain(name, Why(gone, (), (), "refused"), 0.0).endswith("force-leave 'db-1; reboot'")


def test_a_hostile_name_spoils_no_line(capsys: pytest.CaptureFixture[str]) -> None:
    name = "db\x1b[2J\nok   udp-out" + "x" * 115
    found = list(diagnose(examined(FINE, Path(name, DB, True, True, False))))
    for width in (None, 80):
        report(found, {}, Output(width=width))
        lines = capsys.readouterr().out.splitlines()
        assert not any("\x1b" in line or line.startswith("ok") for line in lines)
        assert "db\\x1b[2J\\nok" in lines[0] + lines[1]


async def test_in_a_healthy_pool_all_ways_are_open() -> None:
    async with (
        agents.agent() as server,
        agents.node("db-1", server.node) as db,
        Client(str(server.address)) as client,
    ):
        await server.node.wait_for(2)
        found = await client.examine()
        (path,) = found.paths
        size = server.node.config.udp_buffer_size
        assert (path.name, path.address, path.size) == ("db-1", db.address, size)
        assert (path.udp, path.back, path.tcp, path.called) == (True, True, True, "connected")
        assert path.source == "127.0.0.1"
        assert (list(diagnose(found)), unchecked_codes(found)) == ([], set())
        assert (await client.examine("nobody")).paths == ()


async def test_a_node_remembers_who_has_another_key_or_label() -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        for fields, code in (({"key": gossip.generate_key()}, "key"), ({"label": "b"}, "label")):
            async with agents.node("db-1", server.node, retry_join=10, **fields) as other:
                codes = {problem.code for problem in other.problems()}
                assert codes == {code}
        examined_here = await client.examine()
        assert codes_of(examined_here) == ["key", "label"]


async def seen_from_here(seed: str, *options: str) -> list[str]:
    """The codes that `gossip doctor --seed` tells."""
    arguments = ["doctor", "--seed", seed, "--format", "json", *options]
    done = await asyncio.to_thread(CliRunner().invoke, main, arguments)
    told = [each["code"] for each in json.loads(done.stdout)["findings"]]
    assert done.exit_code == (1 if told else 0)
    return told


async def test_a_seed_is_tried_without_an_agent_and_notices_no_member(tmp_path) -> None:
    key, other = tmp_path / "key", tmp_path / "other"
    for path in (key, other):
        path.write_text(gossip.encode_key(gossip.generate_key()))
        path.chmod(0o600)
    async with nodes.node("sealed", key_file=key, label="a") as sealed, nodes.node("bare") as bare:
        there = str(sealed.address)
        assert await seen_from_here(there, "--key-file", str(key), "--label", "a") == []
        assert await seen_from_here(there, "--key-file", str(other), "--label", "a") == ["key"]
        assert await seen_from_here(there, "--label", "a") == ["key"]
        assert await seen_from_here(there, "--key-file", str(key)) == ["label"]
        assert await seen_from_here(str(bare.address)) == []
        assert await seen_from_here(str(bare.address), "--label", "a") == ["label"]
        assert len(sealed.members()) == len(bare.members()) == 1
    assert await seen_from_here(there) == ["tcp-out"]
    async with agents.agent() as server:
        assert await seen_from_here(str(server.address)) == ["no-node"]


def test_a_seed_that_only_tcp_reaches_is_behind_a_firewall() -> None:
    def codes(answer: str, size: int) -> list[str]:
        return [each.code for each in judge_seed(DB, answer, size, "", key=False, label="")]

    assert codes("ack", 0) == ["udp-out"]
    assert codes("ack", 900) == ["mtu"]
    assert codes("ack", 1400) == []


async def test_a_server_that_takes_the_call_and_is_silent_is_behind_no_firewall(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(remote_probe, "TIMEOUT_SECONDS", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert await seen_from_here(f"127.0.0.1:{silent.getsockname()[1]}") == ["no-node"]


async def test_a_name_conflict_lasts_while_both_of_its_addresses_answer() -> None:
    async def codes():
        return [each.code for each in await pool_problems(own)]

    async with serf_node("a") as own, serf_node("b") as first:
        async with serf_node("b") as second:
            conflict = gossip.NameConflict(first.local_member, second.address, b"")
            own._require_open().dispatcher.publish(conflict)
            assert await codes() == ["name"]
        assert await codes() == ["over"]
