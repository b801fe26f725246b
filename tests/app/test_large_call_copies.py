"""How many copies of a large value exist during a call, on real sockets."""

import tracemalloc

import pytest

import gossip
from gossip._native.values import Buffer
from tests.support.nodes import serf_node


@pytest.fixture
def copies():
    """Returns a function that gives the current and the peak memory, in values of 2 MB."""
    slots = [Buffer(1), Buffer(1)]  # so that all other buffers are traced
    yield lambda: [size // 2_000_000 for size in tracemalloc.get_traced_memory()]
    tracemalloc.stop()
    slots.clear()


@pytest.mark.sockets
@pytest.mark.parametrize("options", [{"failover": True}, {"exclusive": False}])
async def test_large_arguments_are_not_copied_and_no_error_keeps_them(copies, options):
    async def fail(key: str, value: bytes) -> None:
        while_running.append(copies()[1])
        raise KeyError(key)

    while_running = []
    value = bytes(2_000_000)
    server, client = gossip.App("site"), gossip.App("site")
    declare = {"timeout": 60, "raises": (KeyError,), **options}
    _, remote = (app.function(**declare)(fail) for app in (server, client))
    async with (
        serf_node("a") as a,
        serf_node("b", a) as b,
        server.run(a),
        client.run(b, serve=False),
    ):
        tracemalloc.start()
        with pytest.raises(KeyError) as kept:
            await remote.at_owner("home", value)
        errors = [kept.value, *(await remote.at_all("home", value)).values()]
        await remote.at_all("home", b"")  # replaces the last error that the server keeps
        assert (len(errors), copies()[0]) == (2, 0)
    assert while_running[0] == 3  # the buffer of each side, and the function's value
