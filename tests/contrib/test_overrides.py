"""A library never calls a method that it does not know, so such an override would do nothing.

The stage `oldest` runs this with the lowest version of each library that we allow.
"""

import inspect
from importlib import import_module

import pytest

from tests.support.processes import need

# Each adapter, with the methods that it adds. `flush` and the groups are optional in Channels.
# The oldest `limits` lacks `clear_sliding_window`, and calls `clear` instead.
ADAPTERS = {
    "socketio.AsyncGossipManager": "start close",
    "socketio.GossipManager": "start close",
    "channels.GossipChannelLayer": "close serialize deserialize _change_group _encode "
    "send receive new_channel flush group_add group_discard group_send",
    "limits.GossipStorage": "_take clear_sliding_window",
    "limits.AsyncGossipStorage": "_take clear_sliding_window",
    "requests.Adapter": "_send",
    "requests._EndpointAdapter": "",
    "_urllib3_connections._Connection": "",
    "httpx.Transport": "",
    "httpx.AsyncTransport": "",
    "prometheus.GossipCollector": "describe",
}


@pytest.mark.parametrize("adapter", ADAPTERS)
def test_each_method_of_an_adapter_exists_in_its_base_class(adapter):
    module, name = adapter.split(".")
    need({"prometheus": "prometheus_client", "_urllib3_connections": "urllib3"}.get(module, module))
    kind = getattr(import_module(f"gossip.contrib.{module}"), name)
    bases = [each for each in kind.__mro__ if not each.__module__.startswith("gossip.")]
    methods = {name for name, each in vars(kind).items() if inspect.isfunction(each)}
    unknown = {name for name in methods if not any(hasattr(each, name) for each in bases)}
    assert unknown <= set(ADAPTERS[adapter].split())
