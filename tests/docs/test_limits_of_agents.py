"""Agents and Raft groups take exactly as much as the manual says, and no more."""

import json

import pytest

import gossip
import gossip.sim
from gossip.agent.config.merge_sources import load_settings
from gossip.consensus import Group
from gossip.servers.http import Server, service_sessions
from tests.support.catalog_nodes import services
from tests.support.stated_limits import stated


def load(folder, settings):
    (file := folder / "consul.json").write_text(json.dumps(settings))
    return load_settings({}, [str(file)], environment={})


def with_rule(source="web", description=""):
    sources = [{"Name": source, "Action": "deny", "Description": description}]
    entry = {"Kind": "service-intentions", "Name": "db", "Sources": sources}
    return {"config_entries": {"bootstrap": [entry]}}


def test_the_longest_names_of_an_intention_in_a_file(tmp_path):
    euros = "\u20ac" * 50  # each takes nine bytes
    room = stated("{} bytes for both names") - len("db") - 9 * len(euros)
    load(tmp_path, with_rule(euros + "x" * room))
    with pytest.raises(gossip.ConfigError, match="shorten its names"):
        load(tmp_path, with_rule(euros + "x" * (room + 1)))


def test_the_longest_description_of_an_intention_in_a_file(tmp_path):
    room = stated("; {} for the rule") - len(json.dumps({"Action": "deny", "Description": ""}))
    load(tmp_path, with_rule(description="x" * room))
    with pytest.raises(gossip.ConfigError, match="shorten its description"):
        load(tmp_path, with_rule(description="x" * (room + 1)))


def test_node_meta_may_take_400_bytes_as_tags(tmp_path):
    room = 400 - len("rack") - 6  # the encoding
    load(tmp_path, {"node_meta": {"rack": "x" * room}})
    with pytest.raises(gossip.ConfigError, match="do not fit: rack"):
        load(tmp_path, {"node_meta": {"rack": "x" * (room + 1)}})


def test_an_agent_has_up_to_64_handlers():
    handlers = [f"echo {number}" for number in range(65)]
    load_settings({"event_handlers": handlers[:64]}, environment={})
    with pytest.raises(gossip.ConfigError, match="65 handlers"):
        load_settings({"event_handlers": handlers}, environment={})


@pytest.mark.sockets(runs=1)
async def test_a_token_beyond_loopback_needs_16_characters():
    async with services("a") as found:
        Server(found, "0.0.0.0:0", plaintext=True, token="x" * 16)
        with pytest.raises(gossip.ArgumentError):
            Server(found, "0.0.0.0:0", plaintext=True, token="x" * 15)


def test_the_page_has_the_limits_of_sessions_that_their_tests_try():
    assert stated("| {}, each with a name") == service_sessions.SESSIONS_MAX
    assert stated("each with a name of {} bytes") == service_sessions.NAME_BYTES_MAX


@gossip.sim.test(seeds=1)
async def test_the_most_voters_and_the_largest_key_lock_and_value_of_a_group(world):
    """This is the engine's model; tests/virtual/test_groups.py compares its limits."""
    async with gossip.Node("alone") as node:
        voters = stated("has up to {} voters")
        Group(node, directory="raft", expect=voters)
        with pytest.raises(gossip.ArgumentError):
            Group(node, directory="raft", expect=voters + 1)
        name, value = "k" * stated("are {} bytes for a key"), bytes(stated(", {} for a value"))
        async with Group(node, directory="raft", expect=1) as group, group.lead(name):
            await group.map.set(name, value)
            for refused in (
                group.map.set(name + "k", b""),
                group.map.set(name, value + b"x"),
                group.lead(name + "k").__aenter__(),
            ):
                with pytest.raises(gossip.ArgumentError):
                    await refused


@gossip.sim.test(seeds=1)
async def test_the_largest_response_of_a_group(world):
    most, size = stated("holds about {} MB of values") * 1_000_000, 200_000
    async with gossip.Node("alone") as node, Group(node, directory="raft", expect=1) as group:
        for number in range(most // size):
            await group.map.set(str(number), bytes(size))
        assert sum(len(each.value) for each in await group.map.list()) == most
        await group.map.set("more", bytes(size))
        with pytest.raises(gossip.RequestError, match="use a longer prefix"):
            await group.map.list()


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_largest_map_of_a_group(world):
    async with gossip.Node("alone") as node, Group(node, directory="raft", expect=1) as group:
        value = bytes((1 << 19) - 3)
        for number in range(stated("and {} for all keys and values") >> 19):
            await group.map.set(f"{number:03}", value)
        with pytest.raises(gossip.RequestError, match="the map would be larger"):
            await group.map.set("000", value + b"x")
