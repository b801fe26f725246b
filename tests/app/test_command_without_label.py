"""A command that lacks only the label of its workers is refused: its drops would reach nobody."""

from contextlib import asynccontextmanager

import pytest

import gossip
from tests.support.nodes import SERF, own_loopback

pytestmark = pytest.mark.sockets(runs=1)

PORTS = "7946-7950"
APP = f"site-{own_loopback()}"  # other processes of the test run share the machine's registry


@pytest.fixture(autouse=True)
def _no_label(monkeypatch):
    monkeypatch.delenv("GOSSIP_LABEL", raising=False)


@asynccontextmanager
async def process(*, serve, label="", ports=PORTS, app=APP):
    settings = SERF | {"bind": f"{own_loopback()}:{ports}", "label": label}
    async with gossip.Node(**settings) as node, gossip.App(app).run(node, serve=serve):
        yield


async def command(**settings):
    async with process(serve=False, **settings):
        pass


async def test_it_is_refused_for_as_long_as_a_labeled_worker_serves():
    async with process(serve=True, label="live"):
        async with process(serve=True, label="live"):
            pass
        with pytest.raises(gossip.RequestError, match="give it their GOSSIP_LABEL"):
            await command()
    await command()


@pytest.mark.parametrize(
    "settings",
    [{"label": "live"}, {"label": "staging"}, {"app": "blog"}, {"ports": 7960}, {"ports": 0}],
    ids=str,
)
async def test_a_command_with_a_label_or_of_another_project_starts(settings):
    async with process(serve=True, label="live"):
        await command(**settings)


async def test_an_unlabeled_site_and_its_command_start_beside_a_labeled_one():
    async with process(serve=True, label="staging"), process(serve=True):
        await command()


async def test_a_labeled_command_refuses_nobody():
    async with process(serve=False, label="live"):
        await command()
