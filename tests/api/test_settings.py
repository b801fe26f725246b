"""A setting is declared once: what repeats its name, type or default says the same."""

from __future__ import annotations

import inspect
import re
from dataclasses import fields
from typing import Any, get_type_hints

import pytest

import gossip
from ci.docs.settings_page import PAGE, page
from gossip import blocking
from gossip._io.env_defaults import _VARIABLES
from gossip._util.settings_schema import SettingType, declared
from gossip.config import ConfigFields
from gossip.node_config import NodeFields
from tests.support.manual import ROOT


@pytest.mark.parametrize(
    ("config", "mapping"), [(gossip.Config, ConfigFields), (gossip.NodeConfig, NodeFields)]
)
def test_the_typed_mappings_have_the_fields_of_the_configurations(
    config: Any, mapping: Any
) -> None:
    hints = get_type_hints(config)
    assert get_type_hints(mapping) == {each.name: hints[each.name] for each in fields(config)}


@pytest.mark.parametrize("node", [gossip.Memberlist, gossip.Node, blocking.Memberlist])
def test_a_node_has_the_defaults_of_its_configuration(node: Any) -> None:
    config = gossip.NodeConfig if node is gossip.Node else gossip.Config
    defaults = inspect.signature(config).parameters
    given = inspect.signature(node).parameters.values()
    named = {each.name: each.default for each in given if each.kind is not each.VAR_KEYWORD}
    if "tags" in named:
        assert named.pop("tags") is None
    assert named == {name: defaults[name].default for name in named}


def test_every_setting_has_a_kind_and_a_sentence() -> None:
    settings = declared(gossip.NodeConfig)
    assert list(settings) == [each.name for each in fields(gossip.NodeConfig)]
    for name, (kind, sentence, *_) in settings.items():
        assert isinstance(kind, SettingType), name
        assert sentence, name
        assert not sentence.endswith("."), name
        assert f"  {name}: {sentence}" in gossip.Config.__doc__ + gossip.NodeConfig.__doc__


def test_a_class_derived_from_a_configuration_is_checked_as_well() -> None:
    class Ours(gossip.Config):
        pass

    assert Ours(probe_interval=2).settings()["probe_interval_ns"] == 2_000_000_000
    with pytest.raises(gossip.ConfigError, match=r"must be 0\.001 to 3600 seconds, not 0"):
        Ours(probe_interval=0)


def test_the_page_of_settings_is_up_to_date() -> None:
    assert PAGE.read_text() == page(), "run: python -m ci.docs.settings_page"


def test_the_page_marks_the_variables_that_a_node_reads() -> None:
    marked = {line.split("`")[1] for line in page().splitlines() if "<br>`$GOSSIP_" in line}
    assert marked == {*_VARIABLES, "advertise", "key", "key_file"}


def test_the_page_has_each_variable_that_the_source_names() -> None:
    source = "".join(path.read_text() for path in ROOT.glob("gossip/**/*.py"))
    named = set(re.findall(r"""["']\b(GOSSIP_[A-Z_]+)["']""", source))
    assert {"GOSSIP_PATCH", "GOSSIP_HTTP_ADDR", "GOSSIP_KEYRING_FILE"} <= named
    assert named - set(re.findall(r"GOSSIP_\w+", page())) == set()
