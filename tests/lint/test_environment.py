"""The variables of a developer's own pool do not reach the tests."""

import os
import re

from tests.conftest import ignore_the_developers_variables
from tests.support.manual import ROOT


def remaining(names, monkeypatch):
    environment = dict.fromkeys(names, "1")
    with monkeypatch.context() as patch:
        patch.setattr(os, "environ", environment)
        ignore_the_developers_variables()
    return set(environment)


def test_each_variable_that_the_package_names_is_cleared(monkeypatch):
    source = "".join(path.read_text() for path in ROOT.glob("gossip/**/*.py"))
    names = set(re.findall(r'"(_?(?:GOSSIP|SERF|CONSUL)_[A-Z_]+)"', source))
    assert {"GOSSIP_STORE", "GOSSIP_SERVICE", "SERF_RPC_ADDR"} <= names
    assert remaining(names, monkeypatch) == set()


def test_the_switches_of_the_tests_stay(monkeypatch):
    names = {"GOSSIP_SEED", "GOSSIP_FIRST_SEED", "GOSSIP_TEST_SEEDS", "GOSSIP_REQUIRE_PEERS"}
    assert remaining(names, monkeypatch) == names
