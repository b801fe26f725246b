"""The state that belongs to a whole process, for 64-bit glibc.

Only a child process may import this module, before gossip-core: it wraps the functions that
register hooks, because Python cannot list those.
"""

import asyncio
import atexit
import copyreg
import ctypes
import decimal
import faulthandler
import gc
import locale
import logging
import multiprocessing
import os
import random
import re
import resource
import signal
import socket
import sqlite3
import sys
import threading
import typing  # noqa: F401 - it adds to copyreg, and asyncio no longer imports it in Python 3.15
import warnings
from contextlib import suppress
from pathlib import Path
from types import BuiltinFunctionType, FunctionType

IS_MMAPPED = 2  # a bit of the size that precedes each block of malloc
SA_RESTART = 0x10000000
PR_GET_DUMPABLE = 3

libc = ctypes.CDLL(None)
libc.malloc.restype = libc.realloc.restype = ctypes.c_void_p
hooks = {}


class SignalAction(ctypes.Structure):
    _fields_ = (
        ("handler", ctypes.c_void_p),
        ("mask", ctypes.c_byte * 128),
        ("flags", ctypes.c_int),
        ("restorer", ctypes.c_void_p),
    )


def record_hooks(module, name, kind):
    original = getattr(module, name)

    def register(*args, **kwargs):
        hooks[f"{kind} {sys._getframe(1).f_globals['__name__']}"] = "registered"
        return original(*args, **kwargs)

    setattr(module, name, register)


record_hooks(os, "register_at_fork", "fork-hook")
record_hooks(atexit, "register", "exit-hook")
record_hooks(threading, "_register_atexit", "exit-hook")
record_hooks(sys, "addaudithook", "audit-hook")

started_threads = set()


def start_and_record(thread, start=threading.Thread.start):
    start(thread)
    started_threads.add(str(thread.native_id))


threading.Thread.start = start_and_record


def origin(value):
    """Where a callable is defined, whatever `functools.wraps` says."""
    for name in "fget", "func", "__func__":
        if type(value).__module__ in ("builtins", "functools"):
            value = getattr(value, name, value)
    if type(value) is FunctionType:
        return f"{value.__globals__.get('__name__')}.{value.__code__.co_qualname}"
    named = value if issubclass(type(value), BuiltinFunctionType | type) else type(value)
    return f"{named.__module__}.{named.__qualname__}"


def allocator():
    """The blocks shrink before they are freed, so that this check moves no threshold itself."""
    blocks = [libc.malloc(2 << 20) for _ in range(16)]
    sizes = [ctypes.c_size_t.from_address(block - 8).value for block in blocks]
    for block in blocks:
        libc.free(ctypes.c_void_p(libc.realloc(ctypes.c_void_p(block), 1)))
    yield "allocator maps blocks of 2 MiB", any(size & IS_MMAPPED for size in sizes)


def interpreter():
    threading.stack_size(stack_size := threading.stack_size())
    yield "stacks", (stack_size, sys.getrecursionlimit())
    yield "gc", (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), len(gc.callbacks))
    yield "switch-interval", sys.getswitchinterval()
    yield "tracing", (sys.gettrace(), sys.getprofile(), threading.gettrace())
    yield "faulthandler", faulthandler.is_enabled()
    yield "imports", (sys.path, sys.getdlopenflags())
    for each in sys.meta_path + sys.path_hooks:
        yield f"import-hook {origin(each)}", "added"


def standard_library():
    yield "random", hash(random.getstate()[1])
    yield "socket-timeout", socket.getdefaulttimeout()
    yield "locale", locale.setlocale(locale.LC_ALL)
    yield "numbers", (decimal.getcontext(), sys.get_int_max_str_digits())
    yield "start-method", multiprocessing.get_start_method(allow_none=True)
    for each in warnings.filters:
        yield f"warning-filter {each}", "added"
    for each in *copyreg.dispatch_table, *sqlite3.adapters, *sqlite3.converters:
        yield f"adapter {each}", "added"
    with suppress(RuntimeError):
        loop = asyncio.get_running_loop()
        yield "loop", (origin(loop.time), loop.get_debug(), loop.slow_callback_duration)
        yield "loop-hooks", (loop.get_task_factory(), loop.get_exception_handler())


def loggers():
    root = logging.root
    yield "logging", (root.manager.disable, logging.raiseExceptions, logging.getLevelNamesMapping())
    for name, log in {"root": root, **root.manager.loggerDict}.items():
        if isinstance(log, logging.Logger):
            added = [origin(each) for each in log.handlers + log.filters]
            if any(settings := (log.level, added, log.disabled, not log.propagate)):
                yield f"logger {name}", settings
            if "handle" in vars(log):
                yield f"log-guard {name}", "added"


def operating_system():
    status = Path("/proc/self/status").read_text()
    yield from re.findall(r"(Name|Umask|THP_enabled|NoNewPrivs|Cpus_allowed):(.*)", status)
    yield "process", (Path.cwd(), os.nice(0), os.getpgrp(), libc.prctl(PR_GET_DUMPABLE, 0, 0, 0, 0))
    for number, stream in enumerate([sys.stdin, sys.stdout, sys.stderr]):
        yield f"stream {number}", (origin(stream), os.get_blocking(number))
    for name, number in vars(resource).items():
        if name.startswith("RLIMIT_"):
            yield name, resource.getrlimit(number)
    for entry in ctypes.POINTER(ctypes.c_char_p).in_dll(libc, "environ"):
        if entry is None:
            break
        yield f"environment {entry.partition(b'=')[0].decode()}", hash(entry)
    for link in Path("/proc/self/fd").iterdir():
        with suppress(OSError):
            if os.get_inheritable(int(link.name)):
                yield f"inheritable {link.name}", "open"


def signals():
    signal.set_wakeup_fd(wakeup := signal.set_wakeup_fd(-1))
    yield "wakeup-fd", wakeup >= 0
    yield "signal-mask", sorted(signal.pthread_sigmask(signal.SIG_BLOCK, []))
    yield "timers", [any(signal.getitimer(timer)) for timer in range(3)]
    for each in signal.Signals:
        handler = signal.getsignal(each)
        yield f"signal {each.name}", origin(handler) if callable(handler) else handler
        libc.sigaction(each, None, ctypes.byref(action := SignalAction()))
        libc.dladdr(ctypes.c_void_p(action.handler), symbol := (ctypes.c_char_p * 4)())
        yield f"sigaction {each.name}", (symbol[0] or action.handler, action.flags & SA_RESTART)


def threads():
    names = {str(each.native_id): each.name for each in threading.enumerate()}
    for task in Path("/proc/self/task").iterdir():
        if task.name in started_threads and task.name not in names:
            continue  # the kernel lists a thread for a moment after `join` has returned
        with suppress(OSError):
            name = names.get(task.name) or (task / "comm").read_text().strip()
            yield "thread " + re.sub(r"\d+", "N", name), "running"
            if (task / "children").read_text():
                yield "child-process", "running"


def callables():
    """Those of the modules and classes of other packages."""
    for module_name, module in sys.modules.copy().items():
        if module_name.startswith(("gossip", "__main__", "__mp_main__", "tests.")):
            continue
        found = dict(getattr(module, "__dict__", {}))
        for name, value in found.copy().items():
            if issubclass(type(value), type) and value.__module__ == module_name:
                found |= {f"{name}.{key}": each for key, each in vars(value).copy().items()}
        for name, value in found.items():
            if callable(value) or type(value) in (property, classmethod):
                yield f"callable {module_name}.{name}", origin(value)


PARTS = (
    allocator,
    interpreter,
    standard_library,
    loggers,
    operating_system,
    signals,
    threads,
    callables,
)


def snapshot():
    """Call this on the main thread."""
    return hooks | {name: str(value) for part in PARTS for name, value in part()}
