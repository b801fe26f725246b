"""Which files and flags make an agent a preferred voter."""

import json

import pytest

from gossip.agent.config.merge_sources import load_settings

SEEDS = {"retry_join": ["127.0.0.2"]}
CLIENT = {"datacenter": "dc1", **SEEDS}
SERVICES = {"service": {"name": "web", "port": 80}}
OUR_TOML = 'datacenter = "dc1"\nseeds = ["127.0.0.2"]\nretry_join = 5'


def agent_of(folder, files, flags=(), **environment):
    for number, content in enumerate(files):
        if isinstance(content, str):
            (folder / f"{number}.toml").write_text(content)
        else:
            (folder / f"{number}.json").write_text(json.dumps(content))
    flags = {"raft": str(folder / "raft"), **dict(flags)}
    return load_settings(flags, folders=[str(folder)], environment=environment).agent


@pytest.mark.parametrize(
    "files",
    [
        [CLIENT],
        [CLIENT | {"bootstrap": False}],
        [{"datacenter": "dc1"}, SEEDS, SERVICES],
        [{"bind_addr": "127.0.0.1"}],
        [CLIENT, 'log_level = "info"'],
    ],
)
def test_consuls_files_without_server_describe_a_client(tmp_path, files):
    agent = agent_of(tmp_path, files)
    assert (agent.raft_voter, agent.raft_preferred) == (True, False)


OTHERS = {
    "only flags": [],
    "our file": [OUR_TOML],
    "our file and services": [OUR_TOML, SERVICES],
    "our file and one block": [OUR_TOML, {"node_meta": {"rack": "a"}}],
    "our names in JSON": [{"datacenter": "dc1", "seeds": ["127.0.0.2"]}],
    "Serf's file and services": [{"node_name": "a", **SEEDS}, SERVICES],
    "server in an earlier file": [{"server": True}, CLIENT],
    "bootstrap_expect": [CLIENT, {"bootstrap_expect": 3}],
    "our setting in an earlier file": ["raft_preferred = true", CLIENT],
}


@pytest.mark.parametrize("files", OTHERS.values(), ids=OTHERS)
def test_other_files_leave_the_agent_a_preferred_voter(tmp_path, files):
    assert agent_of(tmp_path, files).raft_preferred


@pytest.mark.parametrize("name", ["raft_preferred", "raft_voter", "raft_expect"])
def test_a_flag_or_a_variable_makes_a_server_of_consuls_client(tmp_path, name):
    assert agent_of(tmp_path, [CLIENT], {name: "1"}).raft_preferred
    assert agent_of(tmp_path, [CLIENT], **{f"GOSSIP_{name.upper()}": "1"}).raft_preferred


@pytest.mark.parametrize(
    ("text", "meant"), [("no", False), ("Off", False), ("False", False), ("yes", True), ("t", True)]
)
def test_a_boolean_in_quotes_is_read_as_meant(tmp_path, text, meant):
    keys = "server", "log_json", "skip_leave_on_interrupt"
    agent = agent_of(tmp_path, [dict.fromkeys(keys, text)])
    read = agent.raft_preferred, agent.log_format == "json", not agent.leave_on_interrupt
    assert read == (meant, meant, meant)
