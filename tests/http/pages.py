"""An agent's page in a tab, and workers for it to show."""

import asyncio
import os
import threading
from collections import Counter
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

import gossip
from gossip._admin.workers import runs_app
from gossip._runtime.remote import remote_probe
from tests.support.browser import CHROMIUM, new_tab
from tests.support.catalog_nodes import node
from tests.support.waiting import until

REQUIRED = os.environ.get("GOSSIP_REQUIRE_BROWSER", "0") not in ("", "0")


def needs(program, name):
    return pytest.mark.skipif(program is None and not REQUIRED, reason=f"needs {name}")


NEEDS_CHROMIUM = needs(CHROMIUM, "chromium")


@asynccontextmanager
async def page(place, address, view="now", *, token="", has_faults=False):
    """has_faults: requests may fail. No other error may appear in the browser's console."""
    async with new_tab(place) as tab:
        await tab.size(1280, 800)
        await tab.open(f"http://{address}/ui#/{view}")
        if token:
            await enter_token(tab, token)
        await tab.shows("live from", "#live")
        yield tab
        assert [it for it in tab.problems if not (has_faults and "Failed to load" in it)] == []


async def enter_token(tab, token):
    await tab.shows("enter one", "#ask")
    await tab.run(f"document.querySelector('#token').value = '{token}'")
    await tab.click("#ask button")


@asynccontextmanager
async def blockable_worker(name, seed):
    """A worker of the app `site`, with a loop of its own. Yields a function that blocks that loop,
    and one that frees it."""
    loop, is_free, is_over = asyncio.new_event_loop(), threading.Event(), asyncio.Event()

    async def work():
        own = node(name, seed, driver="thread", app_stall_timeout=600)
        async with own, gossip.App("site").run(own):
            await is_over.wait()

    thread = threading.Thread(target=loop.run_until_complete, args=[work()])
    thread.start()
    try:
        yield lambda: loop.call_soon_threadsafe(is_free.wait), is_free.set
    finally:
        is_free.set()
        loop.call_soon_threadsafe(is_over.set)
        await asyncio.to_thread(thread.join)
        loop.close()


async def multiply(served, name, many, monkeypatch):
    """The agent sees one worker under many names, and asks it for each. Returns how often."""
    own, members, asked = served.services.node, gossip.Node.members, Counter()
    await until(lambda: any(it.name == name and runs_app(it) for it in own.alive()))
    [worker] = (each for each in own.alive() if each.name == name)
    copies = [replace(worker, name=f"{name}-{number:03}") for number in range(1, many)]

    def with_copies(self):
        return [*members(self), *(copies if self is own else ())]

    async def can_report(member, *_):
        asked[member.name] += 1
        return True

    turn, report_at = asyncio.Lock(), remote_probe.report_at

    async def in_turn(*arguments):
        async with turn:  # one worker does not take the connections of so many
            return await report_at(*arguments)

    monkeypatch.setattr(remote_probe, "report_at", in_turn)
    monkeypatch.setattr(gossip.Node, "members", with_copies)
    monkeypatch.setattr(remote_probe, "can_report", can_report)
    served.page.feed.apply_event(gossip.MembersSnapshot((*own.members(),)), 0.0, 0.0)
    return asked
