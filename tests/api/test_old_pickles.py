"""What programs pickled with an earlier release loads, with defaults for fields that came later."""

from __future__ import annotations

import dataclasses
import json
import pickle
import pkgutil
from base64 import b64decode
from pathlib import Path

import pytest

import gossip
from tests.interop.lab.releases import COMMITS
from tests.support.release_pickles import labelled, public_dataclasses

FOLDER = Path(__file__).parents[1] / "vectors/pickles"


def stored(release):
    return json.loads((FOLDER / f"{release}.json").read_text())


def default_of(field):
    has_factory = field.default_factory is not dataclasses.MISSING
    return field.default_factory() if has_factory else field.default


@pytest.mark.parametrize("release", COMMITS)
def test_each_field_of_each_public_class_gets_its_own_value_or_its_default(release):
    classes = stored(release)["classes"]
    assert "gossip.Member" in classes
    for name, old in classes.items():
        value = pickle.loads(b64decode(old["pickle"]))
        assert type(value) is pkgutil.resolve_name(name)
        for field in dataclasses.fields(value):
            if field.name == "answer":  # a function, which no pickle has
                continue
            is_old = field.name in old["fields"].split()
            expected = {field.name: ""} if is_old else default_of(field)
            found = getattr(value, field.name, "nothing")
            assert found == expected, f"{name}.{field.name}: declare new fields with @added_fields"


def test_pickles_of_this_release_load_whole():
    for name, cls in public_dataclasses():
        value = pickle.loads(pickle.dumps(labelled(cls)))
        for field in dataclasses.fields(cls):
            assert field.name == "answer" or getattr(value, field.name) == {field.name: ""}, name


@pytest.mark.parametrize("release", COMMITS)
def test_values_of_a_running_node_can_be_used(release):
    values = pickle.loads(b64decode(stored(release)["real"]))
    member, joined, *instances = values
    assert (member.name, member.tags["role"], member.silent) == ("web-1", "web", False)
    assert joined == gossip.MemberJoined(member)
    found = [(each.service.port, each.service.kind, each.host.silent) for each in instances]
    assert found == ([] if release == "0.1.0" else [(80, "", False)])
    for value in values:
        assert repr(value)
        assert json.dumps(value.as_dict())
        assert pickle.loads(pickle.dumps(value)) == value


@pytest.mark.parametrize(
    ("before", "public"),
    [
        ("gossip.catalog.kinds:HTTP", "gossip.catalog:HTTP"),
        ("gossip.desk.reports:Why", "gossip.rpc:Why"),
        ("gossip.mesh.member:caller", "gossip.mesh:caller"),
        ("gossip.rpc.files:read_auth_key", "gossip.rpc:read_auth_key"),
    ],
)
def test_a_name_that_a_release_pickled_under_another_module_is_the_same_object(before, public):
    reference = "c{}\n{}\n.".format(*before.split(":")).encode()
    assert pickle.loads(reference) is pkgutil.resolve_name(public)


def test_a_module_of_a_release_that_defined_nothing_public_is_gone():
    with pytest.raises(ModuleNotFoundError):
        pkgutil.resolve_name("gossip.desk.findings:")
