"""A signal handler may read from a node. Only other calls search the stack for one, and once."""

import asyncio
import inspect
import signal
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count

import pytest

import gossip
from gossip._runtime import signal_reentrancy
from gossip.catalog import Intentions, Services
from tests.support.nodes import SECONDS_MAX, blocking_node, next_of, node, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets

READS = {
    "members": lambda a: {each.name for each in a.members()} == {"a", "b"},
    "local_member": lambda a: a.local_member.name == "a",
    "isolated": lambda a: not a.isolated,
    "health_score": lambda a: a.health_score >= 0,
    "stats": lambda a: a.stats().members["alive"] == 2,
    "get": lambda a: a.state.shared["fixed"] == b"1",
    "find": lambda a: [each.key for each in a.state.shared.find("f")] == ["fixed"],
    "index_of": lambda a: a.state.shared.index_of("fixed"),
}
WRITES = {
    "own record": lambda a: a.state.__setitem__("own", b"1"),
    "shared record": lambda a: a.state.shared.__setitem__("shared", b"1"),
    "setdefault": lambda a: a.state.shared.setdefault("default", b"1"),
    "send_event": lambda a: a.send_event("deploy"),
    "broadcast": lambda a: a.broadcast(b"x"),
}
CHANGES = WRITES | {
    "pop": lambda a: a.state.shared.pop("shared"),
    "send": lambda a: a.send("b", b"x"),
    "reliable send": lambda a: a.send("b", b"x", reliable=True),
    "ping": lambda a: a.ping("b"),
    "set_tags": lambda a: a.set_tags({"role": "web"}),
    "update_tags": lambda a: a.update_tags(role="db"),
}


@pytest.fixture
def searches(monkeypatch):
    """Has an item for each search of the stack."""
    found = []
    monkeypatch.setattr(signal_reentrancy, "in_signal_handler", lambda: found.append(None))
    return found


@contextmanager
def handling(number, handler):
    before = signal.signal(number, handler)
    try:
        yield
    finally:
        signal.signal(number, before)


@contextmanager
def interrupting_the_catalog(handler):
    """Runs a signal handler before each line of that package."""

    def trace(frame, *_):
        if not frame.f_globals.get("__name__", "").startswith("gossip.catalog"):
            return None
        signal.raise_signal(signal.SIGUSR1)
        return trace

    before = sys.gettrace()
    with handling(signal.SIGUSR1, lambda *_: handler()):
        sys.settrace(trace)
        try:
            yield
        finally:
            sys.settrace(before)


async def test_a_read_never_searches_the_stack_and_a_change_once(searches):
    async with serf_node("a", state=True) as a, serf_node("b", a, state=True):
        await a.wait_for(2)
        a.state.shared["fixed"] = b"1"
        counts = {}
        for name, call in (READS | CHANGES).items():
            searches.clear()
            if inspect.isawaitable(result := call(a)):
                await result
            counts[name] = len(searches)
    assert counts == dict.fromkeys(READS, 0) | dict.fromkeys(CHANGES, 1)


async def test_a_reply_searches_the_stack_once(searches):
    async with node("a") as a, node("b", a) as b:
        messages = a.events(gossip.MessageReceived)
        asking = asyncio.create_task(b.request("a", b"?"))
        request = await next_of(messages, gossip.MessageReceived)
        searches.clear()
        request.reply(b"!")
        assert len(searches) == 1
        assert await asking == b"!"


@pytest.mark.sockets(runs=1)
def test_a_blocking_call_searches_the_stack_at_most_once(searches):
    with blocking_node("a", state=True) as a, blocking_node("b", a, state=True) as b:
        a.wait_for(2)
        queries = a.events(gossip.QueryReceived, snapshot=False)
        with ThreadPoolExecutor(1) as thread:
            asking = thread.submit(lambda: b.query("load", nodes=["a"], timeout=60).responses())
            query = queries.get(timeout=SECONDS_MAX)
            for name, call in (CHANGES | {"respond": lambda _: query.respond(b"1")}).items():
                searches.clear()
                call(a)
                assert len(searches) <= 1, name
            assert len(asking.result()) == 1


async def test_a_handler_may_not_apply_changes_to_the_catalog():
    """The code that it has interrupted could be reading the catalog, or applying older changes."""
    async with serf_node("a", state=True) as a, Services(a) as services:
        await services.register("web", port=80)
        for change in lambda: None, lambda: a.state.__setitem__("own", b"1"):
            services.find("web")
            change()
            with (
                handling(signal.SIGUSR1, lambda *_: services.look()),
                pytest.raises(gossip.StateError, match="called by a signal handler"),
            ):
                signal.raise_signal(signal.SIGUSR1)
            assert len(services.look().hosts()) == 1


@pytest.mark.parametrize("lookup", ["find", "pick"])
async def test_a_lookup_in_a_handler_leaves_no_stale_result_behind(lookup):
    def port():
        found = getattr(services, lookup)("web")
        return (found[0] if lookup == "find" else found).port

    def handler():
        with suppress(gossip.StateError):
            port()

    async with serf_node("a", state=True) as a, Services(a) as services:
        await services.register("web", port=80)
        assert port() == 80
        with interrupting_the_catalog(handler):
            await services.register("web", port=81)
            services.look()
        assert port() == 81


async def test_a_handler_reads_intentions_while_the_interrupted_code_does():
    async with serf_node("a", state=True) as a:
        intentions, seen = Intentions(a), []

        def handler():
            if next(lines) == line:
                seen.append(intentions.allows("web", "db"))

        for line in count():
            lines, allowed = count(), line % 2 == 0
            intentions.set("web", "db", allowed=allowed)
            with interrupting_the_catalog(handler):
                assert intentions.allows("web", "db") is allowed
            if not seen:
                break
            assert seen.pop() is intentions.allows("web", "db") is allowed
        assert line > 10


@pytest.mark.slow
@pytest.mark.parametrize("aead", ["evp", "cryptography"])  # the core calls that under its lock
async def test_a_handler_that_interrupts_a_busy_node_reads_right_and_cannot_write(aead):
    outcomes, is_running = Counter(), True

    def handler(*_):
        for name, call in (READS | WRITES).items():
            try:
                outcomes[name, bool(call(a))] += 1
            except gossip.StateError:
                outcomes[name, "refused"] += 1
        signal.setitimer(signal.ITIMER_VIRTUAL, 0.0003 if is_running else 0)

    settings = {"key": gossip.generate_key(), "state": True, "aead": aead}
    async with serf_node("a", **settings) as a, serf_node("b", a, **settings) as b:
        await a.wait_for(2)
        a.state.shared["fixed"] = b"1"
        with handling(signal.SIGVTALRM, handler):
            signal.setitimer(signal.ITIMER_VIRTUAL, 0.0003)
            try:
                turn = 0
                while outcomes["get", True] < 40 and turn < 100_000:
                    turn += 1
                    (a, b)[turn % 2].state.shared[f"k{turn % 50}"] = b"%d" % turn
                    await a.ping("b")
                    a.state.shared.find()
            finally:
                is_running = False
                signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        await until(lambda: dict(a.state.shared.items()) == dict(b.state.shared.items()))
        assert "shared" not in a.state.shared
    assert {*outcomes} == {(it, True) for it in READS} | {(it, "refused") for it in WRITES}
