"""The page behind a reverse proxy, and in Firefox."""

import asyncio
import shutil
import socket

import pytest

import gossip
from gossip._io.tcp_probe import probe_tcp
from gossip.catalog import TTL
from gossip.servers.http import Server
from tests.http.pages import needs, page
from tests.support.browser import CHROMIUM, FIREFOX, firefox_tab
from tests.support.catalog_nodes import services
from tests.support.http_client import ask, server
from tests.support.nodes import own_loopback
from tests.support.processes import running
from tests.support.site_workers import workers
from tests.support.waiting import until

pytestmark = pytest.mark.slow

NGINX = shutil.which("nginx")


@needs(CHROMIUM and NGINX, "chromium and nginx")
async def test_behind_nginx_with_its_defaults_it_is_live_and_notices_a_lost_agent(place, tmp_path):
    with socket.create_server((own_loopback(), 0)) as free:
        proxy = gossip.Address(*free.getsockname())
    async with services("a") as a, Server(a, "127.0.0.1:0", token="secret") as served:
        address, kinds = served.address, ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        folders = "".join(f"{each}_temp_path {tmp_path};" for each in kinds)
        (file := tmp_path / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {tmp_path}/pid; events {{}}"
            f"http {{ access_log off; {folders}"
            f"server {{ listen {proxy}; location / {{ proxy_pass http://{address}; }} }} }}"
        )

        async def is_listening():
            return await probe_tcp(proxy) == "connected"

        with running(NGINX, "-e", "stderr", "-c", str(file)):
            await until(is_listening)
            async with page(place, proxy, token="secret", has_faults=True) as tab:
                await a.register("web", check=TTL(3600))
                await tab.shows("web is down", "#headline")
                await served.close()
                await tab.shows("The agent cannot be read: status 502.", "#lost")
                await a.deregister("web")
                async with Server(a, str(address), token="secret"):
                    await tab.shows("No services or apps yet", "#headline")


@needs(FIREFOX, "Firefox")
async def test_each_view_works_in_firefox(tmp_path):
    async with (
        firefox_tab(tmp_path) as tab,
        server("a") as a,
        workers(a.services.node, "w1", "w2") as (w1, _),
    ):
        await asyncio.gather(w1.count.at_owner("home"), ask(a.address, "kv/limit", b"five"))
        await a.services.register("web", check=TTL(3600))
        await tab.open(f"http://{a.address}/ui")
        views = {"now": "web is down", "apps": "100 %", "members/w1": "site", "kv/limit": "five"}
        for view, text in (views | {"calls": "There are no rules yet."}).items():
            await tab.go(view)
            await tab.shows(text)
        assert tab.problems == []
