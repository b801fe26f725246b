"""A node takes exactly as much as docs/limits.md and docs/guide.md say, and no byte more."""

import asyncio
from contextlib import nullcontext

import pytest

import gossip
import gossip.sim
from gossip.catalog import KV, TTL, Services
from tests.app.pool import Pool, on
from tests.support import wire
from tests.support.solo import Solo
from tests.support.stated_limits import stated

GUIDE = "docs/guide.md"


async def start(world, count=1, **settings):
    return await Pool(world, lambda app, worker: worker.settings.update(settings)).add(count)


def assert_largest(size, send, error=gossip.ArgumentError):
    with pytest.raises(error):
        send(size + 1)
    send(size)


def test_the_settings_have_the_stated_defaults_and_ranges():
    for setting, default, most in (
        ("max_members", "members of a pool | {};", "(settings.md) allows up to {} |"),
        ("user_event_size_limit", "| user event | {} bytes as", "limit` allows up to {} |"),
        ("query_size_limit", "each answer | {} bytes", "limit` allow up to {} |"),
        ("query_response_size_limit", "each answer | {} bytes", "limit` allow up to {} |"),
    ):
        assert getattr(gossip.NodeConfig(), setting) == stated(default)
        gossip.NodeConfig(**{setting: stated(most)})
        with pytest.raises(gossip.ConfigError):
            gossip.NodeConfig(**{setting: stated(most) + 1})


def test_the_guide_states_the_same_sizes():
    assert stated("a member in at most {} bytes", GUIDE) == stated("| {} bytes in all")
    assert stated("It may have {} bytes", GUIDE) == stated("| user event | {} bytes as")
    assert stated("so {} bytes for its name", GUIDE) == stated("; {} always fit")
    assert stated("answer may have {} bytes", GUIDE) == stated("each answer | {} bytes")


@pytest.mark.slow
def test_the_most_members_of_a_pool():
    most = stated("members of a pool | {};")
    solo = Solo.start(max_members=gossip.NodeConfig().max_members)

    def announce(number):
        solo.hear(wire.alive(b"peer-%d" % number, bytes((11, *number.to_bytes(3))), 7946, 1))

    for number in range(1, most):  # the node itself is the first member
        announce(number)
    assert (solo.swim.member_count, solo.dropped("members_full")) == (most, 0)
    announce(most)
    assert (solo.swim.member_count, solo.dropped("members_full")) == (most, 1)


def test_the_longest_name_of_a_member():
    most = stated("name of a member | {} bytes")
    assert_largest(most, lambda size: gossip.Node("é" + "x" * (size - 2)), gossip.ConfigError)


def test_the_largest_tags():
    room = stated("tags of a member | {} bytes") - stated("bytes, less {}, and")
    room -= len("role") + stated("and less {} for each name") + stated("; {} for one of 32 bytes")
    assert_largest(
        room, lambda size: gossip.Node("a", tags={"role": "x" * size}), gossip.ConfigError
    )


@gossip.sim.test(seeds=1)
async def test_the_largest_user_event_of_a_new_pool_arrives(world):
    a, b = await start(world, 2)
    room = stated("{} bytes for the name and the payload") - len("deploy")

    async def send():
        assert_largest(room, lambda size: a.node.send_event("deploy", bytes(size)))

    async def receive():
        return await b.node.events(gossip.UserEvent, snapshot=False).get(timeout=5)

    event, _ = await asyncio.gather(on(b, receive()), on(a, send()))
    assert len(event.payload) == room


@pytest.mark.sockets(runs=1)
async def test_the_largest_user_event_with_a_long_name_in_an_old_pool(tmp_path):
    (snapshot := tmp_path / "snapshot").write_text(f"event-clock: {1 << 32}\n")
    name = "n" * stated("A name of {} bytes or more")
    async with gossip.Node("a", bind="127.0.0.1:0", snapshot_path=snapshot) as node:
        room = stated("; {} always fit") - len(name)
        assert_largest(room, lambda size: node.send_event(name, bytes(size)))


@gossip.sim.test(seeds=1)
async def test_the_largest_query_gets_the_largest_answer(world):
    [a] = await start(world)
    asked = stated("{} bytes for the name, the payload and") - len("version") - len(a.name)
    answered = stated("{} bytes for the payload and the responder") - len(a.name)

    async def ask():
        questions = a.node.events(gossip.QueryReceived, snapshot=False)
        with pytest.raises(gossip.ArgumentError):
            a.node.query("version", bytes(asked + 1))
        query = a.node.query("version", bytes(asked))
        question = await questions.get(timeout=5)
        assert len(question.payload) == asked
        assert_largest(answered, lambda size: question.respond(bytes(size)))
        return await query.responses()

    assert await on(a, ask()) == {a.name: bytes(answered)}


@gossip.sim.test(seeds=1)
async def test_the_highest_limit_of_user_events_needs_larger_packets(world):
    most = stated("limit` allows up to {} |")
    encoding = stated("| user event | {} bytes as") - stated("{} bytes for the name and the pay")

    def declare(app, worker):
        worker.settings["user_event_size_limit"] = most
        if worker.name == "w1":
            worker.settings["udp_buffer_size"] = 10_000

    usual, large = await Pool(world, declare).add(2)

    async def send():
        usual.node.send_event("e", bytes(stated("go beyond about {} bytes")))
        with pytest.raises(gossip.ArgumentError, match="fit beside a packet's headers"):
            usual.node.send_event("e", bytes(usual.node.config.udp_buffer_size))

    async def send_more():
        assert_largest(most - encoding - 1, lambda size: large.node.send_event("e", bytes(size)))

    await asyncio.gather(on(usual, send()), on(large, send_more()))


@gossip.sim.test(seeds=1)
async def test_the_largest_broadcast_arrives(world):
    a, b = await start(world, 2)
    most = stated("`node.broadcast_limit`: {} bytes")

    async def send():
        assert_largest(most, lambda size: a.node.broadcast(bytes(size)))

    async def receive():
        return await b.node.events(gossip.MessageReceived, snapshot=False).get(timeout=5)

    message, _ = await asyncio.gather(on(b, receive()), on(a, send()))
    assert len(message.payload) == most


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_the_largest_reliable_message_and_request_arrive(world):
    a, b = await start(world, 2)
    most = stated("for a request, {} as encoded") - stated("MiB less {} byte;")

    async def send():
        with pytest.raises(gossip.ArgumentError):
            await a.node.send(b.name, bytes(most + 1), reliable=True)
        with pytest.raises(gossip.ArgumentError):
            await a.node.request(b.name, bytes(most + 1))
        await a.node.send(b.name, bytes(most), reliable=True)
        await a.node.request(b.name, bytes(most))

    async def receive():
        messages = b.node.events(gossip.MessageReceived, snapshot=False)
        message = await messages.get(timeout=10)
        request = await messages.get(timeout=10)
        request.reply(b"")
        return [len(message.payload), len(request.payload)]

    sizes, _ = await asyncio.gather(on(b, receive()), on(a, send()))
    assert sizes == [most, most]


@gossip.sim.test(seeds=1)
async def test_the_largest_message_of_a_topic(world):
    [a] = await start(world, topics=True)
    most = stated("(topics.md) | {} |")

    async def publish():
        async with a.node.topic("news") as news:
            assert_largest(most, lambda size: news.publish(bytes(size)))
            return await news.get(timeout=5)

    assert len((await on(a, publish())).data) == most


@gossip.sim.test(seeds=1)
async def test_the_largest_record_and_the_longest_key_of_consuls_api(world):
    [a] = await start(world, state=True)

    async def write():
        shared = a.node.state.shared
        assert_largest(stated("a key of {} bytes"), lambda size: shared.update({"k" * size: b""}))
        assert_largest(stated("a value of {} bytes"), lambda size: shared.update(k=bytes(size)))
        keys = KV(a.node)
        assert_largest(stated("(http.md) | {} bytes"), lambda size: keys.update({"k" * size: b""}))

    await on(a, write())


@gossip.sim.test(seeds=1)
async def test_the_most_records_of_a_node_and_their_most_bytes(world):
    [a] = await start(world, state=True)

    async def write():
        own = a.node.state
        for number in range(stated("records of a node | {}, with")):
            own[str(number)] = b""
        with pytest.raises(gossip.NoRoomError):
            own["more"] = b""
        room = stated("with {} of keys and values") - sum(map(len, own))
        for number in range(7):
            own[str(number)] = bytes(512 << 10)
        room -= 7 * (512 << 10)
        assert_largest(room, lambda size: own.update({"7": bytes(size)}), gossip.NoRoomError)

    await on(a, write())


@pytest.mark.slow
@pytest.mark.parametrize("excess", [0, 1])
@pytest.mark.parametrize(
    ("limit", "key"),
    [
        ("records of all nodes | {},", "kv/more"),
        ("; {} for a write of a node", None),
        ("and {} for an intention", "intention/web/db"),
    ],
    ids=["shared", "own", "intention"],
)
@gossip.sim.test(seeds=1)
async def test_the_most_bytes_of_all_records(world, limit, key, excess):
    [a] = await start(world, state=True)
    size = (1 << 19) - stated("record counts {} bytes more")

    async def write():
        state = a.node.state
        for number in range(stated(limit) >> 19):
            name = f"intention/web-{number}/db"
            state.shared[name] = bytes(size - len(name) + (excess if number == 0 else 0))
        with pytest.raises(gossip.NoRoomError) if excess else nullcontext():
            (state.shared if key else state)[key or "own"] = b""

    await on(a, write())


@pytest.mark.parametrize("excess", [0, 1])
@gossip.sim.test(seeds=1)
async def test_the_most_bytes_that_a_publisher_queues_beside_its_largest_message(world, excess):
    a, b = await start(world, 2, topics=True)
    count = stated("it queues up to {} for each", "docs/topics.md") >> 20
    sizes = [2 << 20, *[1 << 20] * (count - 1), (1 << 20) + excess]

    async def send():
        news = a.node.topic("news")
        await world.until(lambda: news.publish(b"begin"))
        await news.drain()
        for size in sizes:
            news.publish(bytes(size))
        await news.drain()
        news.publish(b"end")

    async def receive():
        received = []
        async with b.node.topic("news") as news:
            assert (await news.get(timeout=5)).data == b"begin"
            while (data := (await news.get(timeout=5)).data) != b"end":
                received.append(len(data))
        return received

    received, _ = await asyncio.gather(on(b, receive()), on(a, send()))
    assert received == (sizes[:-1] if excess else sizes)


@pytest.mark.parametrize("excess", [0, 1])
@gossip.sim.test(seeds=1)
async def test_a_listener_keeps_8_mib_beside_its_largest_message(world, excess):
    [a] = await start(world, topics=True)
    size = (1 << 20) - 100  # each message counts 100 bytes more

    async def publish():
        async with a.node.topic("news") as news:
            for number, extra in enumerate([*[0] * 7, excess, 1000]):
                news.publish(bytes([number]) * (size + extra))
            return await news.get(timeout=5)

    assert (await on(a, publish())).data[0] == excess


@gossip.sim.test(seeds=1)
async def test_a_checks_output_has_4096_bytes_and_512_in_lookups(world):
    async with gossip.Node("a", state=True) as node, Services(node) as services:
        await services.register("web", check=TTL(60))
        for status, size in ("passing", 4096), ("warning", 4097):
            services.report("web", status, "x" * size)
            assert [each.output for each in services.own_checks.values()] == ["x" * 4096]
            assert services.find("web")[0].checks[-1].output == "x" * 512
