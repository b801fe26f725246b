"""Makes Python on Linux lack what it lacks on macOS, for `ci/run portable`.

Python imports a module of this name when it starts, so this also holds in child processes. The
kernel is still Linux: this finds code that needs a name or a file of Linux, and no more.
"""

import errno
import os
import re
import sys
from importlib import import_module

# The names that typeshed gives to Linux and not to macOS, without exotic protocols and devices.
_OS = """
    (EFD|GRND|MFD|POSIX_FADV|RWF|SPLICE|TFD)_.* O_(DIRECT|LARGEFILE|NOATIME|PATH|RSYNC|TMPFILE)
    P_PIDFD copy_file_range eventfd.* fdatasync getrandom [gs]etres[gu]id .*xattr memfd_create
    pidfd_open pipe2 posix_fadvise posix_fallocate sched_[gs]et(affinity|param|scheduler) setns
    splice timerfd_.* unshare CLONE_.* waitid
"""
_MISSING = {
    "posix": _OS,
    "os": _OS,
    "select": "epoll EPOLL.* POLLMSG POLLRDHUP",
    "time": "CLOCK_BOOTTIME CLOCK_TAI pthread_getcpuclockid",
    "errno": "EBADFD ECOMM EDEADLOCK EKEY.* ENOKEY ENONET ENOTUNIQ EREMOTEIO ERESTART EUCLEAN",
    "_signal": "SIG(CLD|POLL|PWR|RTMAX|RTMIN|STKFLT) pidfd_send_signal sigtimedwait sigwaitinfo",
    "_socket": """
        AF_(ALG|NETLINK|PACKET|VSOCK) NETLINK_.* IP_(BIND_ADDRESS_NO_PORT|RECVERR|TRANSPARENT)
        MSG_(CMSG_CLOEXEC|CONFIRM|ERRQUEUE|FASTOPEN|MORE) SCM_CREDENTIALS SOCK_(CLOEXEC|NONBLOCK)
        SO_(BINDTODEVICE|DOMAIN|INCOMING_CPU|MARK|PASSCRED|PEERCRED|PRIORITY|PROTOCOL)
        TCP_(CONGESTION|CORK|DEFER_ACCEPT|INFO|KEEPIDLE|LINGER2|QUICKACK|SYNCNT|USER_TIMEOUT)
    """,
    "fcntl": "DN_.* F_(ADD|GET)_SEALS F_SEAL_.* F_[GS]ETPIPE_SZ F_[GS]ETSIG F_NOTIFY",
    "resource": "RLIMIT_(MSGQUEUE|NICE|OFILE|RTPRIO|RTTIME|SIGPENDING) RUSAGE_THREAD prlimit",
    "mmap": "MADV_(DO|DONT)(DUMP|FORK) MADV_(NO)?HUGEPAGE MAP_(POPULATE|STACK)",
}


def _remove_names() -> None:
    """`socket`, `signal` and `selectors` are imported later, and take over what is left."""
    sockets = import_module("_socket")
    sockets.TCP_KEEPALIVE = sockets.TCP_KEEPIDLE  # its name on macOS
    for name, patterns in _MISSING.items():
        module, missing = import_module(name), re.compile("|".join(patterns.split()))
        for each in filter(missing.fullmatch, dir(module)):
            delattr(module, each)


def _called_by_gossip() -> bool:
    """Whether the nearest caller outside the standard library is the package, and not a test."""
    frame = sys._getframe(2)
    while frame is not None:
        package = frame.f_globals.get("__name__", "").partition(".")[0]
        if package not in sys.stdlib_module_names:
            return package == "gossip"
        frame = frame.f_back
    return False


def _refuse_linux_paths(event: str, arguments: tuple[object, ...]) -> None:
    """An audit hook: there is no /proc, no /sys, and no abstract Unix socket."""
    if event in ("open", "os.listdir", "os.scandir"):
        path, linux_only = arguments[0], ("/proc", "/sys/")
    elif event in ("socket.bind", "socket.connect", "socket.sendto"):
        path, linux_only = arguments[1], ("\0",)
    else:
        return
    named = isinstance(path, str | bytes | os.PathLike)
    if named and os.fsdecode(path).startswith(linux_only) and _called_by_gossip():
        raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT))


def _platform_by_caller(name: str) -> str:
    """`sys.platform`. Other packages need the true one, or they load libraries of macOS."""
    if name != "platform":
        raise AttributeError(f"module 'sys' has no attribute {name!r}")
    caller = sys._getframe(1).f_globals.get("__name__", "")
    return "darwin" if caller.partition(".")[0] in ("gossip", "tests") else "linux"


_remove_names()
sys.addaudithook(_refuse_linux_paths)
sys.__getattr__ = _platform_by_caller
del sys.platform
