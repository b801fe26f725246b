"""The variables that Kubernetes sets for each Service of a namespace change no setting."""

import re

import pytest

import gossip
from gossip.agent.config.merge_sources import load_settings, variable_name
from gossip.agent.settings import ALL
from tests.support.manual import ROOT

INJECTED = re.compile(r"\w+_(SERVICE_HOST|SERVICE_PORT(_\w+)?|PORT(_\d+_(TCP|UDP|SCTP)\w*)?)")
PORTS = "GOSSIP_RAFT_PORT", "GOSSIP_WAN_LOCAL_PORT"


def test_only_two_of_our_variables_have_names_that_kubernetes_may_set():
    source = "".join(each.read_text() for each in ROOT.glob("gossip/**/*.py"))
    ours = {*map(variable_name, ALL), *re.findall(r'"((?:GOSSIP|SERF|CONSUL)_\w+)"', source)}
    assert {*filter(INJECTED.fullmatch, ours)} == {*PORTS}


@pytest.mark.parametrize("variable", PORTS)
def test_the_address_of_a_service_is_ignored_but_a_wrong_port_is_refused(variable):
    for link in "tcp://10.96.0.7:8300", "udp://[fd00::7]:8300":
        settings = load_settings({}, environment={variable: link})
        assert settings.values == load_settings({}, environment={}).values
    with pytest.raises(gossip.ConfigError, match=variable):
        load_settings({}, environment={variable: "83OO"})
