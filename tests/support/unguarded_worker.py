"""A worker without a server or `handle_signals`, in the kind of program that its argument names.

It prints "ready" when it serves. The second argument is its seed.
"""

import sys

if __name__ == "__main__" and sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()

import asyncio
import atexit
import ctypes
import faulthandler
import multiprocessing
import operator
import os
import signal
import socket
import threading
from contextlib import contextmanager, suppress
from functools import partial

import gossip
import gossip.blocking
from gossip._io import limits
from tests.support.waiting import fault_lasts, until


def declare(api):
    site = api.App("site")
    views = gossip.Entries[str, int]()

    @site.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @site.function(timeout=600)
    async def hold() -> None:
        say("holding")
        await asyncio.Event().wait()

    return site, views.local, count, hold


def say(text):
    os.write(1, f"{text}\n".encode())


def node_of(api, **settings):
    return api.Node("old", bind="127.0.0.1:0", seeds=[sys.argv[2]], **settings)


@contextmanager
def serving(**settings):
    with node_of(gossip.blocking, **settings) as node, declare(gossip.blocking)[0].run(node):
        yield


def idle():
    say("ready")
    threading.Event().wait()


async def serve():
    site, _, count, _ = declare(gossip)
    async with node_of(gossip) as node, site.run(node):
        try:
            say("ready")
            await asyncio.Event().wait()
        finally:
            await count.at_owner("in finally")


def in_asyncio():
    asyncio.run(serve())


def in_uvloop():
    import uvloop

    uvloop.run(serve())


def server():
    import uvicorn

    async def site(scope, receive, send):
        pass

    return uvicorn.Server(uvicorn.Config(site, port=0, lifespan="off", log_level="error"))


def in_uvicorn_that_starts_first():
    async def both():
        await asyncio.gather(server().serve(), serve())

    asyncio.run(both())


def in_uvicorn_that_is_imported_late():
    async def main():
        async with node_of(gossip) as node, declare(gossip)[0].run(node):
            serving = asyncio.create_task((late := server()).serve())
            await until(lambda: late.started and sys.modules["uvicorn.server"].signal is not signal)
            say("ready")
            await serving

    asyncio.run(main())


def in_loop_of_a_thread():
    threading.Thread(target=in_asyncio).start()
    threading.Event().wait()


def in_blocking():
    threading.Thread(target=threading.Event().wait).start()  # an exit would wait for it
    with serving():
        idle()


def in_no_block():
    atexit.register(say, "exits")  # which would race with the signal for the exit code
    site = declare(gossip.blocking)[0]
    site.start(node_of(gossip.blocking).start())
    idle()


def in_library_call():
    with serving():
        say("ready")
        mutex = ctypes.create_string_buffer(64)
        for _ in range(2):
            ctypes.CDLL(None).pthread_mutex_lock(mutex)


def in_stubborn_loop():
    with serving():
        while True:
            with suppress(SystemExit):
                idle()


def in_faulthandler():
    with serving():
        faulthandler.register(signal.SIGTERM, chain=True)
        idle()


def in_faulthandler_after_the_block():
    with serving():
        faulthandler.register(signal.SIGTERM, chain=True)
    copies = [os.dup(1) for _ in range(50)]  # one gets the number of the handler's pipe
    assert copies
    idle()


def in_consumer():
    queue, _producer = socket.socketpair()
    with serving():
        try:
            say("ready")
            queue.recv(1)
        finally:
            say("interrupted")


in_gevent = in_consumer


def in_computation():
    limits.SIGTERM_SECONDS = 0.5
    with serving():
        # A function of `PyDLL` keeps the GIL, and no bytecode runs between the calls of `map`.
        libc, mutex = ctypes.PyDLL(None), ctypes.create_string_buffer(64)
        lock = partial(libc.pthread_mutex_lock, mutex)
        list(map(operator.call, [lock, partial(libc.write, 1, b"ready\n", 6), lock]))


def in_blocked_loop():
    async def block():
        async with node_of(gossip, drain_timeout=1) as node, declare(gossip)[0].run(node):
            idle()

    limits.LOOP_END_SECONDS, limits.SIGTERM_SECONDS = 0, 600
    asyncio.run(block())


def in_own_handler():
    with serving():
        assert signal.getsignal(signal.SIGTERM) == signal.SIG_DFL
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
        idle()


def in_earlier_handler():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(3))
    with serving():
        idle()


def in_end_of_session():
    """A closing terminal sends SIGHUP twice. systemd may send one right after its SIGTERM."""
    received = []
    signal.signal(signal.SIGTERM, lambda *_: received.append(1))
    with serving():
        say("ready")
        signal.raise_signal(signal.Signals[os.environ["FIRST"]])
        signal.raise_signal(signal.SIGHUP)
    say(len(received))


def in_end_of_session_with_handle_signals():
    with serving(handle_signals=True):
        handler = signal.getsignal(signal.SIGTERM).__self__
        try:
            say("ready")
            signal.raise_signal(signal.SIGTERM)
        finally:
            signal.raise_signal(signal.SIGHUP)
    say(handler.received)


def in_slow_stop():
    site = declare(gossip.blocking)[0]

    @site.task()
    async def feed() -> None:
        try:
            say("ready")
            await asyncio.Event().wait()
        finally:
            say("stopping")
            await fault_lasts(1)  # a slow clean-up, which the handover follows

    with node_of(gossip.blocking) as node, site.run(node):
        sys.stdin.readline()
        sys.exit()


def in_nohup():
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    with serving():
        signal.raise_signal(signal.SIGHUP)
        say("ready")
        sys.stdin.readline()


def in_parent_of_a_fork():
    with serving():
        child = multiprocessing.get_context("fork").Process(target=signal.raise_signal, args=[15])
        child.start()
        child.join()
        say("ready" if child.exitcode == -signal.SIGTERM else child.exitcode)
        sys.stdin.readline()


def in_child_of_multiprocessing():
    """The parent serves another app, so the child inherits the handler without its thread."""
    other = gossip.blocking.App("other")
    with gossip.blocking.Node(bind="127.0.0.1:0") as node, other.run(node):
        child = multiprocessing.get_context("fork").Process(target=in_no_block)
        child.start()
        sys.stdin.readline()
        child.terminate()
        child.join()
        say(child.exitcode)


def in_celery():
    from celery import Celery
    from celery.signals import worker_process_init

    site = declare(gossip.blocking)[0]

    @worker_process_init.connect(weak=False)
    def start(**_):
        site.start(node_of(gossip.blocking).start())
        say("ready")

    celery = Celery(broker="memory://")
    celery.conf.update(worker_proc_alive_timeout=60, worker_redirect_stdouts=False)
    celery.Worker(pool="prefork", concurrency=1, quiet=True, without_mingle=True).start()


if __name__ == "__main__":
    globals()["in_" + sys.argv[1].replace(" ", "_")]()
