"""`service_tags` and `GOSSIP_SERVICE_TAGS`: a web server gives its service tags."""

import asyncio

import pytest
import uvicorn
from fastapi import FastAPI

import gossip
from gossip.contrib import fastapi
from gossip.contrib._integration import node_config, service_setting
from tests.support.waiting import until


@pytest.mark.parametrize(
    ("given", "tags"),
    [(None, ("v2", "canary")), ("", ("v2", "canary")), (["v3"], ("v3",)), ([], ())],
)
def test_the_setting_overrides_the_variable(given, tags, monkeypatch):
    monkeypatch.setenv("GOSSIP_SERVICE_TAGS", "v2, canary")
    settings = {"GOSSIP_SERVICE": "web", "GOSSIP_SERVICE_TAGS": given}
    assert service_setting(settings).tags == tags
    assert not node_config(settings).tags


@pytest.mark.parametrize("tags", [{"version": "2"}, [2], 2])
def test_tags_that_are_not_strings_are_refused(tags):
    with pytest.raises(gossip.ConfigError, match="GOSSIP_SERVICE_TAGS"):
        fastapi.lifespan(gossip.Node, service="web", service_tags=tags)


@pytest.mark.sockets(runs=1)
@pytest.mark.usefixtures("gossip_isolated")
async def test_a_worker_registers_with_its_tags(monkeypatch):
    for name in "PYTEST_VERSION", "PYTEST_CURRENT_TEST":  # tests never register
        monkeypatch.delenv(name)
    app = FastAPI(lifespan=fastapi.lifespan(gossip.Node, service="web", service_tags=["v2"]))
    server = uvicorn.Server(uvicorn.Config(app, port=0, log_config=None, ws="none"))
    serving = asyncio.create_task(server.serve())
    try:
        await until(lambda: server.started and fastapi.services().own)
        assert fastapi.services().own["web"].tags == ("v2",)
    finally:
        server.should_exit = True
        await serving


@pytest.mark.parametrize(
    ("text", "tags"),
    [('["a", "b,c"]', ("a", "b,c")), ("[]", ()), ("2", ("2",)), ("[eu],a", ("[eu]", "a"))],
)
def test_only_a_list_of_strings_is_read_as_json(text, tags, monkeypatch):
    monkeypatch.setenv("GOSSIP_SERVICE_TAGS", text)
    assert service_setting({"GOSSIP_SERVICE": "web"}).tags == tags


@pytest.mark.parametrize(
    ("text", "tags"),
    [
        ("['v2', 'canary']", ("v2", "canary")),
        (" [u'v2', u'a,b']\n", ("v2", "a,b")),
        ("['v2'", ("['v2'",)),
    ],
)
def test_a_list_is_read_as_ansible_writes_it(text, tags, monkeypatch):
    monkeypatch.setenv("GOSSIP_SERVICE_TAGS", text)
    assert service_setting({"GOSSIP_SERVICE": "web"}).tags == tags
