"""Programs that use the adapters, each in a process of its own: `adapter_programs.py NAME SEED`.

Each imports what it needs by itself, because gevent must patch first.
"""

import atexit
import json
import os
import sys

SETTINGS = {"bind": "127.0.0.1:0", "silence_timeout": 0}
SECONDS_MAX = 30


def under_gevent():
    """Prints what greenlets got through a blocking node and through the layer, and emits."""
    from gevent import monkey

    monkey.patch_all()
    import gevent
    from asgiref.sync import async_to_sync

    import gossip.blocking
    from gossip.contrib.channels import GossipChannelLayer
    from gossip.contrib.socketio import GossipManager

    gap = gevent.event.AsyncResult()
    with (
        gossip.blocking.Node("green", topics=True, **SETTINGS) as node,
        node.topic("own", on_gap=lambda: gap.set(gevent.get_hub())) as topic,
    ):
        # The reader waits first, so the writers run only if it lets other greenlets run.
        reader = gevent.spawn(lambda: sorted(topic.get().data[0] for _ in range(3)))
        gevent.joinall([gevent.spawn(topic.publish, bytes([n])) for n in range(3)])
        heard = reader.get(timeout=SECONDS_MAX)
        for _ in range(3):
            topic.publish(bytes(9 << 20))
        gap_ran_here = gap.get(timeout=SECONDS_MAX) is gevent.get_hub()
    layer = GossipChannelLayer(name="layer", **SETTINGS)
    channel = async_to_sync(layer.new_channel)()
    async_to_sync(layer.send)(channel, {"n": 3})
    print(json.dumps([heard, gap_ran_here, async_to_sync(layer.receive)(channel)]))
    GossipManager(write_only=True, name="emitter", **SETTINGS).emit("said", "green")


def forks():
    """Emits before a fork, in a child that ends as those of RQ do, and after it."""
    from gossip.contrib.socketio import GossipManager

    manager = GossipManager(write_only=True, **SETTINGS)
    manager.emit("said", "before")
    if os.fork() == 0:
        manager.emit("said", "child")
        os._exit(0)
    os.wait()
    manager.emit("said", "after")


def serves():
    """Ends normally while a threaded Socket.IO server listens."""
    import socketio

    from gossip._host import phases
    from gossip.contrib.socketio import GossipManager

    manager = GossipManager(**SETTINGS)
    socketio.Server(async_mode="threading", client_manager=manager)
    # Runs after the node has left, and gives the listener the time to log.
    manager.wait_for_listener = lambda: manager.thread.join(0.5)
    atexit.register(phases.stop_packet_threads.add, manager.wait_for_listener)
    manager.start()
    manager.initialize()


def echoes():
    """Sends the name of its channel to the group `replies`, and then each message that it gets."""
    import asyncio

    from gossip.contrib.channels import GossipChannelLayer

    async def main():
        layer = GossipChannelLayer(name="old", **SETTINGS)
        channel = await layer.new_channel()
        await layer.group_add("room", channel)
        await layer.group_send("replies", {"channel": channel})
        while message := await layer.receive(channel):
            await layer.send(message["to"], message)
        await layer.close()

    asyncio.run(main())


if __name__ == "__main__":
    SETTINGS["seeds"] = sys.argv[2:]
    globals()[sys.argv[1]]()
