"""The blocks `dns_config` and `node_meta` of Consul's files."""

import json

import pytest

from gossip._serf.tags import STATE, encode_tags
from gossip.agent.components.dns_options import dns_options
from gossip.agent.components.tags_file import with_saved_tags
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog.kv import GROUP_TAG
from gossip.consensus.peer_discovery import tag_of
from gossip.errors import ConfigError
from gossip.servers.dns import Options


@pytest.fixture
def load(tmp_path):
    """Loads files from a folder; `a_hcl` is a.hcl."""

    def load(flags=None, **files):
        for name, text in files.items():
            (tmp_path / name.replace("_", ".")).write_text(text)
        return load_settings(flags or {}, folders=[str(tmp_path)], environment={})

    return load


def test_without_dns_config_an_agent_has_the_defaults_of_the_dns_server(load):
    assert dns_options(load().agent) == Options()


def test_the_keys_of_dns_config_are_merged_across_blocks_files_and_flags(load):
    settings = load(
        {"dns_a_record_limit": "4"},
        a_hcl="dns_config { enable_truncate = true }\ndns_config { udp_answer_limit = 5 }",
        b_json='{"dns_config": {"only_passing": true, "a_record_limit": 2, "allow_stale": true}}',
    )
    assert dns_options(settings.agent) == Options(True, True, 5, 4)
    assert not settings.warnings


@pytest.mark.parametrize(
    ("block", "warning"),
    [
        ({"service_ttl": {"*": "5s"}}, "dns_config.service_ttl does nothing here"),
        ({"allow_stale": False}, "dns_config.allow_stale does nothing here"),
    ],
)
def test_an_agent_starts_with_a_dns_config_that_does_nothing(load, block, warning):
    settings = load(a_json=json.dumps({"dns_config": block}))
    [text] = settings.warnings
    assert warning in text
    assert dns_options(settings.agent) == Options()


@pytest.mark.parametrize(
    ("block", "error"),
    [
        ({"only_pasing": True}, "only_pasing: there is no such setting; did you mean only_passing"),
        ({"only_passing": "perhaps"}, "only_passing: must be True or False"),
        ({"udp_answer_limit": -1}, "udp_answer_limit: must be 1 to"),
        ("on", "dns_config: must be an object"),
    ],
)
def test_a_fault_in_dns_config_is_refused(load, block, error):
    with pytest.raises(ConfigError, match=f"a.json, line 1: .*{error}"):
        load(a_json=json.dumps({"dns_config": block}))


def test_what_consul_takes_for_unset_is_accepted(load):
    given = {"dns_config": {"udp_answer_limit": 0}, "node_meta": {"rack": None}}
    settings = load(a_json=json.dumps(given))
    assert (dns_options(settings.agent), settings.node_config().tags) == (Options(), {"rack": ""})


def test_node_meta_becomes_tags_and_replaces_none(load):
    settings = load(
        {"tags": {"zone": "flag"}},
        a_hcl='node_meta { rack = "1"\n env = "test"\n zone = "meta"\n floor = 3 }',
        b_json='{"node_meta": {"env": "prod"}}',
    )
    assert settings.node_config().tags == {"rack": "1", "env": "prod", "zone": "flag", "floor": "3"}
    assert not settings.warnings


def test_a_warning_names_the_line_of_its_key_in_dns_config(load):
    [text] = load(a_hcl='dns_config {\n only_passing = true\n node_ttl = "5s"\n}').warnings
    assert "a.hcl, line 3: dns_config.node_ttl" in text


def test_a_misspelled_block_gets_its_name_as_the_suggestion(load):
    with pytest.raises(ConfigError, match="did you mean node_meta"):
        load(a_hcl='nodemeta { rack = "1" }')


def test_node_meta_neither_replaces_saved_tags_nor_takes_their_space(load, tmp_path_factory):
    saved = {"zone": "saved", "note": "n" * 200}
    file = tmp_path_factory.mktemp("data") / "tags"
    file.write_text(json.dumps(saved))
    meta = {"zone": "meta", "rack": "7"}
    settings = load({"tags_file": str(file)}, a_json=json.dumps({"node_meta": meta}))
    assert with_saved_tags(settings.node_config(), file).tags == {**saved, "rack": "7"}
    with pytest.raises(ConfigError, match="do not fit: long"):
        load({"tags_file": str(file)}, a_json=json.dumps({"node_meta": {"long": "x" * 300}}))


@pytest.mark.parametrize("text", ["", "null", "[1]", '{"a": 1}'])
def test_node_meta_is_used_beside_a_damaged_tags_file(load, tmp_path_factory, text):
    file = tmp_path_factory.mktemp("data") / "tags"
    file.write_text(text)
    settings = load({"tags_file": str(file)}, a_json='{"node_meta": {"rack": "7"}}')
    assert settings.node_config().tags == {"rack": "7"}


@pytest.mark.parametrize("pair", [{"gs": "1"}, {"gossip.ch": "a"}, {"": "a"}, {"a": ["b"]}])
def test_node_meta_that_cannot_be_a_tag_is_refused(load, pair):
    with pytest.raises(ConfigError, match="line 1: node_meta"):
        load(a_json=json.dumps({"node_meta": {**pair, "rack": "1"}}))


def test_node_meta_that_does_not_fit_is_named(load):
    with pytest.raises(ConfigError, match=r"line 1: node_meta: .* do not fit: a$"):
        load(a_json=json.dumps({"node_meta": {"a": "\ud800", "rack": "1"}}))


def test_the_longest_node_meta_leaves_room_for_the_tag_of_raft(load):
    meta = {f"key{number:02}": "x" * 10 for number in range(24)}
    with pytest.raises(ConfigError, match=r"do not fit: key23$"):
        load(a_json=json.dumps({"node_meta": meta}))
    del meta["key23"]
    tags = load(a_json=json.dumps({"node_meta": meta})).node_config().tags
    assert encode_tags({**tags, **STATE, GROUP_TAG: tag_of(65535, "f" * 16, "f" * 16)})


def test_the_blocks_work_in_a_toml_file_too(load):
    settings = load(a_toml='[node_meta]\nrack = "1"\n[dns_config]\nonly_passing = true')
    assert (settings.node_config().tags, settings.agent.dns_only_passing) == ({"rack": "1"}, True)
