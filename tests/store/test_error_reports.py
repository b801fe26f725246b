"""Sentry and loguru show the variables of each frame, so no frame may have the password."""

import traceback

import pytest

import gossip
import gossip.blocking
from gossip.contrib._integration import node_config

URL = "postgresql://shop:s3cret@127.0.0.1:1/shop"
NODES = [gossip.Node, gossip.blocking.Node]


def shown(value):
    try:
        return repr(value)
    except AttributeError:  # a node whose constructor has failed
        return ""


def variables_with_password(error):
    if error is None:
        return []
    return variables_with_password(error.__context__) + [
        (frame.f_code.co_qualname, name)
        for frame, _ in traceback.walk_tb(error.__traceback__)
        for name, value in frame.f_locals.items()
        if frame.f_globals is not globals() and "s3cret" in shown(value)
    ]


@pytest.mark.sockets(runs=1)
def test_a_start_without_the_database_shows_no_password(monkeypatch):
    monkeypatch.setattr("gossip._store.limits.STORE_OPEN_SECONDS", 0.5)
    with pytest.raises(gossip.ConfigError, match="store") as raised:
        gossip.blocking.Node(bind="127.0.0.1:0", store=URL).start()
    assert not variables_with_password(raised.value)


@pytest.mark.parametrize("make", [*NODES, gossip.ProcessNode, gossip.NodeConfig])
@pytest.mark.parametrize("wrong", [{"store": f"x{URL}"}, {"probe_interval": -1}, {"port": 1}])
def test_a_wrong_argument_shows_no_password(make, wrong):
    with pytest.raises(gossip.ConfigError) as raised:
        make(**{"store": URL} | wrong)
    assert not variables_with_password(raised.value)


@pytest.mark.parametrize("make", [*NODES, lambda: gossip.Node.from_config(gossip.NodeConfig())])
@pytest.mark.parametrize("variable", ["GOSSIP_KEY_FILE", "GOSSIP_KEY", "GOSSIP_BIND"])
def test_a_wrong_variable_shows_no_password(make, variable, monkeypatch):
    monkeypatch.setenv("GOSSIP_STORE", URL)
    monkeypatch.setenv(variable, "/no:such")
    with pytest.raises(gossip.ConfigError) as raised:
        make()
    assert not variables_with_password(raised.value)


def test_a_wrong_setting_of_a_framework_shows_no_password():
    with pytest.raises(gossip.ConfigError) as raised:
        node_config({"GOSSIP_STORE": URL, "GOSSIP_SEED": "a"})
    assert not variables_with_password(raised.value)
