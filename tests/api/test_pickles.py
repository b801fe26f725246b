"""Public values can be pickled, and the pickles of the last release load."""

from __future__ import annotations

import dataclasses
import json
import pickle
import pkgutil
from base64 import b64decode
from pathlib import Path

import gossip
from tests.support.release_pickles import labelled, public_dataclasses

RECORDED = json.loads((Path(__file__).parents[1] / "vectors/pickles.json").read_text())


def test_each_field_in_a_pickle_of_the_last_release_gets_its_own_value():
    classes = RECORDED["classes"]
    assert "gossip.Member" in classes
    for name, old in classes.items():
        value = pickle.loads(b64decode(old["pickle"]))
        assert type(value) is pkgutil.resolve_name(name)
        for field in {*old["fields"].split()} - {"answer"}:  # a function, which no pickle has
            assert getattr(value, field) == {field: ""}, name
        assert repr(value)  # it reads the fields that were added since


def test_pickles_of_this_release_load_whole():
    for name, cls in public_dataclasses():
        value = pickle.loads(pickle.dumps(labelled(cls)))
        for field in dataclasses.fields(cls):
            assert field.name == "answer" or getattr(value, field.name) == {field.name: ""}, name


def test_values_of_a_running_node_can_be_used():
    values = pickle.loads(b64decode(RECORDED["real"]))
    member, joined, *instances = values
    assert (member.name, member.tags["role"], member.silent) == ("web-1", "web", False)
    assert joined == gossip.MemberJoined(member)
    found = [(each.service.port, each.service.kind, each.host.silent) for each in instances]
    assert found == [(80, "", False)]
    for value in values:
        assert repr(value)
        assert json.dumps(value.as_dict())
        assert pickle.loads(pickle.dumps(value)) == value
