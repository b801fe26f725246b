"""A ping and its ack can both happen while the packet thread is about to read its socket."""

import os
import subprocess
import sys

import pytest

HOOK = """
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

void (*before_read)(void);

static void call_once(void) {
    void (*hook)(void) = before_read;
    before_read = 0;
    if (hook) hook();
}

int recvmmsg(int fd, void *messages, unsigned count, int flags, void *timeout) {
    call_once();
    return syscall(SYS_recvmmsg, fd, messages, count, flags, timeout);
}

ssize_t recvmsg(int fd, void *message, int flags) {  /* for the portable build */
    call_once();
    return syscall(SYS_recvmsg, fd, message, flags);
}
"""

PROGRAM = """
import ctypes, socket, time
import gossip
from gossip._core import Swim, encode_message
from gossip._native.udp import Endpoint

IP = socket.inet_aton("127.0.0.1")

def start(name):
    sock = socket.socket(type=socket.SOCK_DGRAM)
    sock.bind(("127.0.0.1", 0))
    port = sock.getsockname()[1]
    core = Swim(gossip.Config().settings(), name=name, address=IP, port=port, seed=1)
    core.start(time.monotonic_ns())
    return core, Endpoint(sock.detach(), False, core), port

core, endpoint, _ = start(b"a")
_, peer, port = start(b"b")
claim = {"Incarnation": 1, "Node": "b", "Addr": IP, "Port": port, "Vsn": bytes([1, 5, 2, 0, 0, 0])}
core.receive([(encode_message("alive", claim), IP, port)], time.monotonic_ns())

@ctypes.CFUNCTYPE(None)
def ping():
    core.ping(b"b", time.monotonic_ns())
    endpoint.flush()
    peer.on_readable()

hook = ctypes.c_void_p.in_dll(ctypes.CDLL(None), "before_read")
hook.value = ctypes.cast(ping, ctypes.c_void_p).value
endpoint.on_readable()
print(*(event[3] for event in core.events() if event[0] == "done"))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="it replaces system calls of Linux")
def test_a_ping_that_is_sent_just_before_a_read_has_a_positive_round_trip(tmp_path):
    library = tmp_path / "hook.so"
    compiler = ["cc", "-shared", "-fPIC", "-o", library, "-x", "c", "-"]
    subprocess.run(compiler, input=HOOK, text=True, check=True)
    preloaded = os.environ.get("LD_PRELOAD", "")  # a sanitizer must come first
    environment = os.environ | {"LD_PRELOAD": f"{preloaded} {library}"}
    output = subprocess.check_output([sys.executable, "-P", "-c", PROGRAM], env=environment)
    assert int(output) > 0
