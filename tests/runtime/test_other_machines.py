"""Workers that reach no other machine say so, keep trying, and replace no value of the pool."""

import contextlib
import socket

import pytest

import gossip
from tests.support.nodes import SECONDS_MAX, own_loopback
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)

HERE, FAR = own_loopback(), own_loopback(1)


@contextlib.asynccontextmanager
async def workers():
    async with contextlib.AsyncExitStack() as stack:

        async def start(name, host, **settings):
            usual = {"bind": f"{host}:7946-7977", "seeds": [HERE, FAR], "heal_interval": 0}
            node = gossip.Node(name, **usual | {"state": True} | settings)
            stack.push_async_callback(node.close)
            return await node.start()

        yield start


def problems(node):
    return [each.text for each in node.problems() if each.code == "seeds"]


async def test_a_worker_that_reaches_only_its_own_machine_reports_it_and_keeps_trying(caplog):
    async with workers() as start:
        await start("first", HERE, seeds=[])
        second = await start("second", HERE, retry_join=0.05)
        assert second.state.ready
        (text,) = await until(lambda: problems(second))
        assert text.endswith(f"a pool of its own: {FAR}:7946: connection refused")
        assert "second: no seed on another machine answered" in caplog.text
        await start("far", FAR, seeds=[])
        await second.wait_for(3, timeout=SECONDS_MAX)
        assert problems(second) == []


async def test_the_problem_ends_when_another_machine_calls():
    async with workers() as start:
        first = await start("first", HERE, retry_join=3600)
        assert problems(first)
        await start("far", FAR)
        await first.wait_for(2, timeout=SECONDS_MAX)
        assert problems(first) == []


async def test_a_name_that_does_not_resolve_counts_as_another_machine():
    def no_seeds():
        raise OSError("the inventory is down")

    async with workers() as start:
        assert "the inventory is down" in problems(await start("first", HERE, seeds=no_seeds))[0]


async def test_a_loopback_seed_is_no_other_machine_for_a_worker_on_all_addresses():
    """Debian resolves the name of a machine to 127.0.1.1 on that machine."""

    def far_seeds():
        raise OSError("the inventory is down")

    everywhere = {"bind": "0.0.0.0:0", "advertise": "127.0.0.1", "key": bytes(32)}
    async with workers() as start:
        await start("first", HERE, seeds=[], key=bytes(32))
        second = await start("second", HERE, seeds=[HERE, far_seeds], **everywhere)
        assert second.joined
        await until(lambda: problems(second))


async def test_the_other_address_of_localhost_is_no_other_machine():
    with socket.socket(socket.AF_INET6) as refusing:
        refusing.bind(("::1", 0))
        seeds = [HERE, f"[::1]:{refusing.getsockname()[1]}"]
        async with workers() as start:
            assert problems(await start("first", HERE, seeds=seeds)) == []


async def test_a_seed_that_is_down_is_no_problem_for_a_worker_that_knows_another_machine():
    async with workers() as start:
        first = await start("first", HERE, seeds=[])
        await start("far", FAR)
        await first.wait_for(2, timeout=SECONDS_MAX)
        assert problems(await start("second", HERE, seeds=[own_loopback(2)])) == []


async def test_the_pool_soon_finds_the_new_workers_of_its_only_seed():
    async with workers() as start:
        old = await start("old", HERE, seeds=[HERE])
        far = await start("far", FAR, seeds=[HERE], heal_interval=3600)
        await old.wait_for(2, timeout=SECONDS_MAX)
        await old.__aexit__(None, None, None)
        new = await start("new", HERE, seeds=[HERE])
        assert far.name in {each.name for each in await new.wait_for(2, timeout=SECONDS_MAX)}


async def test_defaults_of_a_machine_that_was_cut_off_lose_against_what_the_pool_has():
    async with workers() as start:
        far = await start("far", FAR, retry_join=3600)
        pool = far.state.shared
        pool.update(written=b"pool", deleted=b"pool", explicit=b"pool")
        del pool["deleted"]
        assert pool.setdefault("default", b"pool") == b"pool"
        cut_off = {"seeds": [own_loopback(2)], "retry_join": 3600}
        first, second = await start("a", HERE, **cut_off), await start("b", HERE, **cut_off)
        assert second.state.ready
        for key in "written", "deleted", "default", "new":
            assert second.state.shared.setdefault(key, b"here") == b"here"
        second.state.shared["explicit"] = b"here"
        await second.state.spread(timeout=SECONDS_MAX)
        await until(lambda: len(first.state.shared) == 5)
        await first.join(FAR)
        merged = {"written": b"pool", "default": b"pool", "new": b"here", "explicit": b"here"}
        for node in far, first, second:
            await until(lambda node=node: dict(node.state.shared.items()) == merged)


@pytest.mark.slow
@pytest.mark.parametrize("file", ["kept", "new"])
async def test_defaults_of_a_rebooted_or_replaced_machine_lose_against_what_it_missed(
    tmp_path, file
):
    async with workers() as start:
        others = [await start(f"far-{n}", FAR, seeds=[FAR]) for n in range(3)]
        pool = others[0].state.shared
        pool.update(changed=b"old", deleted=b"old", revived=b"old")
        del pool["revived"]
        async with gossip.Node(
            "here", bind=f"{HERE}:0", seeds=[FAR], state=True, state_path=tmp_path / "kept"
        ) as here:
            await until(lambda: {*here.state.shared} == {"changed", "deleted"})
        wanted = dict.fromkeys(("changed", "revived", "added"), b"pool")
        pool.update(wanted)
        del pool["deleted"]
        here = await start("here", HERE, seeds=[own_loopback(2)], state_path=tmp_path / file)
        for key in *wanted, "deleted", "new":
            here.state.shared.setdefault(key, b"here")
        await here.join(FAR)
        wanted["new"] = b"here"
        await until(lambda: all(dict(n.state.shared.items()) == wanted for n in (here, *others)))


async def test_the_first_machine_keeps_its_defaults_and_can_change_them(tmp_path):
    async with workers() as start:
        first = await start("first", HERE, state_path=tmp_path / "state")
        shared = first.state.shared
        assert [shared.setdefault("kept", value) for value in (b"1", b"2")] == [b"1", b"1"]
        shared.setdefault("changed", b"1")
        shared["changed"] = b"2"
        shared["again"] = b"1"
        del shared["again"]
        assert shared.setdefault("again", b"2") == b"2"
        await first.close()
        await start("first", HERE, state_path=tmp_path / "state")
        far = await start("far", FAR)
        expected = {"kept": b"1", "changed": b"2", "again": b"2"}
        await until(lambda: dict(far.state.shared.items()) == expected)
