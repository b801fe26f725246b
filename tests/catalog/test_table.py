"""The catalogue itself: changes of records and members in, answers out."""

from __future__ import annotations

import gossip
from gossip.catalog import (
    ANYTHING,
    CHECKS,
    NODES,
    SERVICES,
    Health,
    Service,
    of_node,
    of_service,
)
from gossip.catalog.external_nodes import ExternalRecords, external_key
from gossip.catalog.records import CHECK, SERVICE, write_service
from gossip.records import Record, RecordChanged, RecordDeleted, RecordsSnapshot

from .rows import catalog, check, member, nodes, service


def test_an_instance_is_there_when_its_node_and_its_checks_are() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web", port=80, check_ids=("up",)))
    assert nodes(found, "web") == []
    found.learn(CHECK, check("a", "up", Health.CRITICAL, "web"))
    assert nodes(found, "web") == ["a"]
    assert nodes(found, "web", passing=True) == []
    found.learn(CHECK, check("a", "up", Health.PASSING, "web"))
    assert nodes(found, "WEB", passing=True) == ["a"]
    found.learn(SERVICE, service("b", "web"))
    assert nodes(found, "web") == ["a"]
    found.learn_members(gossip.MemberJoined(member("b")))
    assert nodes(found, "web") == ["a", "b"]


def test_an_instance_that_gets_another_name_leaves_the_old_service() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web"))
    assert nodes(found, "web") == ["a"]
    renamed = Record("a", SERVICE + "web", write_service(Service("shop", "web")))
    found.learn(SERVICE, RecordChanged(renamed))
    assert (nodes(found, "web"), nodes(found, "shop")) == ([], ["a"])


def test_a_check_of_the_node_counts_for_all_its_services() -> None:
    found = catalog("a", "b")
    for owner in "ab":
        found.learn(SERVICE, service(owner, "web"))
    found.learn(CHECK, check("a", "disk", Health.WARNING))
    assert nodes(found, "web", passing=True) == ["b"]
    found.learn(CHECK, RecordDeleted("a", CHECK + "disk"))
    assert nodes(found, "web", passing=True) == ["a", "b"]


def test_services_of_a_failed_node_are_critical_and_those_of_one_that_left_are_gone() -> None:
    found = catalog("a", "b")
    for owner in "ab":
        found.learn(SERVICE, service(owner, "web"))
    failed = member("b", status=gossip.Status.FAILED)
    found.learn_members(gossip.MemberFailed(failed, "a", 0, 0.0))
    assert nodes(found, "web") == ["a", "b"]
    assert nodes(found, "web", passing=True) == ["a"]
    found.learn_members(gossip.MemberLeft(member("a", status=gossip.Status.LEFT)))
    assert nodes(found, "web") == ["b"]
    assert [host.name for host in found.hosts()] == ["b"]


def test_only_what_changed_gets_a_new_index() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web"))
    found.learn(SERVICE, service("a", "db"))
    before = {topic: found.index_of(topic) for topic in map(of_service, ("web", "db"))}
    found.touched.clear()
    found.learn(SERVICE, service("a", "web"))  # as it was
    assert not found.touched
    found.learn(SERVICE, service("a", "web", port=1))
    assert found.touched == {ANYTHING, SERVICES, of_node("a"), of_service("web")}
    assert found.index_of(of_service("db")) == before[of_service("db")]
    assert found.index_of(of_service("web")) == found.index > before[of_service("web")]
    found.learn(SERVICE, RecordDeleted("a", SERVICE + "web"))
    assert found.index_of(of_service("web")) == found.index
    found.learn(CHECK, check("a", "up", Health.PASSING, "db"))
    assert found.index_of(CHECKS) == found.index_of(of_service("db")) == found.index
    assert found.index_of(NODES) < found.index


def test_nothing_stays_of_a_node_that_is_gone() -> None:
    found = catalog("a")

    def sizes() -> list[int]:
        return [len(each) for each in vars(found).values() if isinstance(each, dict)]

    def comes_and_goes(name: str) -> None:
        found.learn_members(gossip.MemberJoined(member(name)))
        found.learn(SERVICE, service(name, "web"))
        found.learn(CHECK, check(name, "up", Health.PASSING, "web"))
        found.learn_members(gossip.MemberLeft(member(name)))
        found.learn(SERVICE, RecordDeleted(name, SERVICE + "web"))
        found.learn(CHECK, RecordDeleted(name, CHECK + "up"))

    comes_and_goes("pod-1")
    before, index = sizes(), found.index_of(of_node("pod-1"))
    comes_and_goes("pod-2")
    assert sizes() == before
    comes_and_goes("pod-1")
    assert found.index_of(of_node("pod-1")) > index


def test_a_snapshot_replaces_what_was_known() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web"))
    found.learn(CHECK, check("a", "up", Health.PASSING, "db"))
    found.learn(SERVICE, RecordsSnapshot((service("a", "db", check_ids=("up",)).record,), 7))
    assert found.services() == {"db": []}
    found.learn(CHECK, RecordsSnapshot((), 8))
    assert found.services() == {}


def test_records_that_are_no_services_are_left_out_and_named() -> None:
    found = catalog("a")
    for number, value in enumerate(
        (b"", b"[]", b"{}", b'{"Name":7}', b'{"Name":"x","Port":70000}', b'{"Name":"\\ud800"}')
    ):
        found.learn(SERVICE, RecordChanged(Record("a", f"{SERVICE}{number}", value)))
    found.learn(CHECK, RecordChanged(Record("b", CHECK + "x", b'{"Name":"x","Status":"fine"}')))
    assert found.services() == {}
    assert found.misfits == {"a": "service/0: it is not JSON", "b": "check/x: Status is 'fine'"}


def test_the_list_of_services_gets_a_new_index_when_a_check_shows_or_hides_an_instance() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web", check_ids=("up",)))
    for change, moves in (
        (check("a", "up", Health.CRITICAL, "web"), True),
        (check("a", "up", Health.PASSING, "web"), False),
        (check("a", "extra", Health.CRITICAL, "web"), False),
        (check("a", "up", Health.PASSING, "db"), True),
        (check("a", "up", Health.PASSING, "web"), True),
        (RecordDeleted("a", CHECK + "up"), True),
    ):
        listed, index = found.services(), found.index_of(SERVICES)
        found.learn(CHECK, change)
        assert (found.services() != listed, found.index_of(SERVICES) > index) == (moves, moves)


def test_a_node_is_troubled_while_it_or_one_of_its_checks_does_not_pass() -> None:
    found = catalog("a", "b", "c", "d")

    def troubled() -> list[str]:
        return [host.name for host in found.troubled_hosts()]

    for owner in "a", "b", "unknown":
        found.learn(CHECK, check(owner, "disk", Health.WARNING))
    for name in "cd":
        found.learn_members(gossip.MemberUpdated(member(name, status=gossip.Status.FAILED)))
    assert troubled() == ["a", "b", "c", "d"]
    found.learn(CHECK, check("a", "disk", Health.PASSING))
    found.learn(CHECK, RecordDeleted("b", CHECK + "disk"))
    found.forget("unknown")
    found.learn_members(gossip.MemberJoined(member("c")))
    found.learn_members(gossip.MemberLeft(member("d")))
    assert (troubled(), found._not_passing) == ([], set())


def test_a_caller_cannot_change_the_list_of_services_for_the_next() -> None:
    found = catalog("a")
    found.learn(SERVICE, service("a", "web", tags=("v1",)))
    found.services()["web"].clear()
    assert found.services() == {"web": ["v1"]}


def test_the_names_of_the_external_nodes_are_known_without_a_look_at_their_records() -> None:
    external = ExternalRecords()
    names = external.nodes
    keys = [external_key("x", prefix, "db") for prefix in (SERVICE, CHECK)]
    [*external.read(RecordsSnapshot(tuple(Record("", key, b"") for key in keys), 1))]
    [*external.read(RecordDeleted("", keys[0]))]
    assert [*names] == ["x"]
    assert [*external.read(RecordsSnapshot((), 2))] == [(CHECK, RecordDeleted("x", CHECK + "db"))]
    assert [*names] == []
