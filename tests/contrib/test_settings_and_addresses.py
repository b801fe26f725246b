"""The settings of a framework as those of a node, and a client's address as a key."""

import pytest

import gossip
from gossip._util.address_key import address_key
from gossip.contrib._client_address import check_prefix
from gossip.contrib._integration import has_key, node_config

KEY = "A" * 43 + "="


@pytest.mark.parametrize("seeds", ["a:1,b:2", " a:1, b:2,", "a:1\nb:2", ["a:1", "b:2"]])
def test_seeds_may_be_a_list_or_its_text(seeds):
    assert [*node_config({"GOSSIP_SEEDS": seeds, "SEEDS": "other"}).seeds] == ["a:1", "b:2"]


def test_a_command_for_seeds_is_refused_with_the_reason():
    with pytest.raises(gossip.ConfigError, match=r"GOSSIP_SEEDS.*agent"):
        node_config({"GOSSIP_SEEDS": "exec=find --role web"})


def test_an_empty_or_ignored_setting_keeps_its_default_but_a_zero_counts():
    settings = {"GOSSIP_BIND": "", "GOSSIP_NAME": None, "GOSSIP_LABEL": "real"}
    config = node_config(settings | {"GOSSIP_SILENCE_TIMEOUT": 0}, ignored=("label",))
    assert config == node_config({"GOSSIP_SILENCE_TIMEOUT": 0}) != node_config({})


@pytest.mark.parametrize(
    ("settings", "variable", "expected"),
    [
        ({}, None, False),
        ({"key": KEY}, None, True),
        ({"key_file": "key"}, None, True),
        ({}, "GOSSIP_KEY", True),
        ({}, "GOSSIP_KEY_FILE", True),
        ({"plaintext": True}, "GOSSIP_KEY", False),
    ],
)
def test_a_key_may_come_from_the_settings_or_the_environment(
    monkeypatch, settings, variable, expected
):
    if variable:
        monkeypatch.setenv(variable, KEY)
    assert has_key(gossip.NodeConfig(**settings)) is expected


@pytest.mark.parametrize(
    ("prefix", "one", "other", "is_shared"),
    [
        (1, "::1", "7fff::", True),
        (1, "::1", "8000::", False),
        (64, "2001:db8::", "2001:db8::ffff:0:0:1", True),
        (64, "2001:db8::", "2001:db8:0:1::", False),
        (127, "2001:db8::", "2001:db8::1", True),
        (127, "2001:db8::", "2001:db8::2", False),
        (128, "2001:db8::", "2001:db8::1", False),
        (64, "::ffff:10.0.0.1", "10.0.0.1", True),
        (64, "64:ff9b::10.0.0.1", "10.0.0.1", True),
        (64, "::ffff:10.0.0.1", "::ffff:10.0.0.2", False),
        (64, "unix:1", "unix:2", False),
    ],
)
def test_addresses_share_a_key_if_they_share_the_prefix(prefix, one, other, is_shared):
    check_prefix(prefix)
    assert (address_key(one, prefix) == address_key(other, prefix)) is is_shared


@pytest.mark.parametrize("prefix", [-1, 0, 129, 64.0])
def test_a_prefix_has_1_to_128_bits(prefix):
    with pytest.raises(gossip.ArgumentError, match="from 1 to 128"):
        check_prefix(prefix)
