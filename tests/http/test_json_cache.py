"""The JSON of an instance is encoded once, and the index is filled in for each response."""

from __future__ import annotations

import json
import math

import pytest

from gossip.catalog import Host, Instance, Service
from gossip.catalog.records import InvalidRecordError, read_service
from gossip.servers.http import json_cache, serializers
from gossip.servers.http.handler_types import encode_json
from tests.support.http_client import ask, server

from .raw_requests import WEB, get, talk

FAKES = ('"CreateIndex":NaN', 'Index":NaN', "\\", 'Index\\":NaN')


def instance(id: str, port: int = 80) -> Instance:
    meta = {"CreateIndex": "NaN"} | dict(zip(FAKES, FAKES, strict=True))
    proxy = {"Config": {"ModifyIndex": 1, 'Index":NaN': "NaN"}}
    service = Service("web", id, port, tags=FAKES, meta=meta, kind="connect-proxy", proxy=proxy)
    return Instance(service, Host(FAKES[0], "127.0.0.1", meta=meta), ())


@pytest.mark.parametrize("shape", [serializers.entry, serializers.row])
def test_only_an_instance_that_has_changed_is_encoded_again(shape) -> None:
    count = []
    kept = json_cache.JsonCache(lambda found: count.append(1) or encode_json(found))
    a, b = instance("a"), instance("b")
    for index, found in enumerate(([a, b], [a, b], [a, instance("b", 81)])):
        wanted = encode_json([shape(each, "dc1", index) for each in found])
        assert kept.encode_list(found, shape, "dc1", index) == wanted
    assert len(count) == 3


async def test_a_service_that_comes_back_with_true_for_1_has_new_json() -> None:
    async with server("a") as a:
        for value in (1, True):
            proxy = {"DestinationServiceName": "db", "Config": {"a": value}}
            await ask(
                a.address, "agent/service/register", WEB | {"Kind": "connect-proxy", "Proxy": proxy}
            )
            async with talk(a.address) as say:
                [found] = json.loads((await say(get(a.address, "catalog/service/web")))[1])
            assert repr(found["ServiceProxy"]["Config"]["a"]) == repr(value)
            await a.services.deregister("web")


async def test_the_list_of_nodes_evicts_no_instance(monkeypatch) -> None:
    encoded, row = [], serializers.row
    monkeypatch.setattr(serializers, "row", lambda *given: encoded.append(1) or row(*given))
    monkeypatch.setattr(json_cache, "BYTES_MAX", 2 * json_cache.OVERHEAD_BYTES)  # for one entry
    async with server("a") as a, talk(a.address) as say:
        await ask(a.address, "agent/service/register", WEB)
        for path in "catalog/service/web", "catalog/nodes", "catalog/service/web?stale":
            assert len(json.loads((await say(get(a.address, path)))[1])) == 1
    assert len(encoded) == 1


def test_no_service_can_have_what_stands_for_the_index() -> None:
    def read(number: float) -> Service:
        return read_service("a", encode_json({"Name": "a", "Proxy": {"Config": {"Index": number}}}))

    assert read(1).proxy
    with pytest.raises(InvalidRecordError):
        read(math.nan)


def test_only_so_much_json_is_kept(monkeypatch) -> None:
    monkeypatch.setattr(json_cache, "BYTES_MAX", 10 * json_cache.OVERHEAD_BYTES)
    kept, found = json_cache.JsonCache(encode_json), [instance(str(each)) for each in range(30)]
    assert len(json.loads(kept.encode_list(found, serializers.row, "dc1", 1))) == 30
    assert len(kept._cache) < 10
