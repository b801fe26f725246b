"""`at_owner` refuses a function that names a dict which is not its `handover`."""

import functools

import pytest

import gossip
import gossip.sim
from gossip._app.entries.naming import named_by
from tests.app.modules import module
from tests.app.pool import on
from tests.app.versions import Deploys, function, shop, with_and_without_store

once = gossip.sim.test(seeds=1)
pytestmark = pytest.mark.usefixtures("both_call_paths")


@pytest.mark.parametrize(
    ("reads", "advice"),
    [(None, "declare it with handover=carts"), ("wishes", "call a function of that dict")],
)
@with_and_without_store
@once
async def test_each_call_by_key_is_refused_in_a_single_worker(world, store, reads, advice):
    worker = await Deploys(world, store).start(shop(reads=reads))
    await on(worker, worker.write(7, 1))
    for _ in range(2):
        with pytest.raises(gossip.UnavailableError, match=f"uses the dict of add.*{advice}"):
            await on(worker, worker.read(7))
        assert [*(await on(worker, worker.show.at_all(7))).values()] == [[1]]


@with_and_without_store
@once
async def test_a_helper_counts_only_for_a_function_without_a_dict(world, store):
    helper = "def size(of_wishes): return len(wishes if of_wishes else carts)\n"
    callers = function("wished", "wishes", "return size(True)") + function("any", None, "size(0)")
    worker = await Deploys(world, store).start(shop(below=helper + callers))
    assert await on(worker, worker.wished.at_owner(7)) == 0
    with pytest.raises(gossip.UnavailableError, match="handover="):
        await on(worker, worker.any.at_owner(7))


@once
async def test_a_function_that_is_declared_while_the_app_runs_is_refused_too(world):
    worker = await Deploys(world, "").start(shop())

    async def declare_and_call():
        exec(function("peek", None, "return user in carts"), vars(worker))
        await worker.peek.at_owner(7)

    with pytest.raises(gossip.UnavailableError, match="handover=carts"):
        await on(worker, declare_and_call())


STATE = """
import functools, gossip
rooms, others = {}, {}
table = {"rooms": rooms, "others": others}
class Site:
    def __init__(self, rooms): self.rooms = rooms
    def count(self): return len(self.rooms)
    @property
    def size(self): return len(self.rooms)
    @staticmethod
    def static(): return len(rooms)
    @classmethod
    def of_class(cls): return cls.static()
class Slots:
    __slots__ = "rooms", "unset"
class Proxy:
    def __getattribute__(self, name): raise AssertionError(name)
site, metrics, slots, proxy = Site(rooms), Site([]), Slots(), Proxy()
slots.rooms = rooms
def by_default(where=site): return where.rooms
bound = functools.partial(len, rooms)
@functools.cache
def cached(): return len(rooms)
@gossip.App("a").function(handover=rooms, serial=False)
def remote(key): return rooms[key]
"""
NAMING = [
    "len(state.rooms)",
    "[len(state.table['rooms']) for _ in ()]",
    "here = state.site; return lambda: here.rooms",
    "state.site.size",
    "state.metrics.count() + state.site.count()",
    "state.site.count() + state.metrics.count()",
    "state.Site.of_class()",
    "state.slots.rooms",
    "state.by_default()",
    "state.bound()",
    "state.cached()",
    "from state import rooms",
    "import state as there; return there.rooms",
]
NOT_NAMING = [
    "state.metrics.rooms, state.metrics.size, state.metrics.count()",
    "state.remote.at_owner('a')",
    "state.table['others'], {'rooms': 1}",
    "(lambda state: state.rooms)(state.metrics)",
    "state.proxy.rooms, state.slots.unset",
    "asyncio.sleep(len(state.others))",
]


@pytest.mark.parametrize("body", NAMING + NOT_NAMING)
def test_each_name_is_resolved_to_its_object(monkeypatch, body):
    state = module(monkeypatch, "state", STATE)
    report = module(monkeypatch, "main", f"import asyncio, state\ndef report(): {body}").report
    for code in report, functools.wraps(report)(lambda: report()):
        assert (id(state.rooms) in named_by(code, follows_helpers=True)) == (body in NAMING)
