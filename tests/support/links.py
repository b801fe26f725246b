"""Runs real processes over links that have a delay, a rate, a queue and loss. Needs root and `ip`.

    with Network(rtt=0.03, mbit=100) as network:
        here, there = network.host(), network.host()
        there.popen("gossip", "agent", "--bind", there.address)
        with here.entered():
            socket.create_connection((there.address, 7946))

Each host is a network namespace whose only link is a TUN device. One thread forwards the packets
between these devices, and to nowhere else. So the kernel's own TCP runs, and netem is not needed.
"""

import ctypes
import fcntl
import heapq
import itertools
import math
import os
import random
import select
import shutil
import socket
import struct
import subprocess
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

from tests.interop.lab.cable import not_here

_CLONE_NEWNET = 0x40000000
_OWN_NAMESPACE = "/proc/thread-self/ns/net"
_TUNSETIFF = 0x400454CA
_TUNSETOFFLOAD = 0x400454D0
_TUN_FLAGS = 0x5001  # IFF_TUN, IFF_NO_PI and IFF_VNET_HDR
_OFFLOADS = 3  # TUN_F_CSUM and TUN_F_TSO4: reading several segments at once saves CPU time
# From struct virtio_net_hdr, the segment size; from the IPv4 header, the version and the target.
_HEADERS = struct.Struct("=4xH4xB15x4s")
_VIRTIO_BYTES = 10
_TCP_IP_BYTES = 52


def _call_libc(name, *arguments):
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments):
        raise OSError(ctypes.get_errno(), f"{name} failed")


@contextmanager
def _restoring_namespace():
    with open(_OWN_NAMESPACE, "rb") as namespace:
        try:
            yield
        finally:
            _call_libc("setns", namespace.fileno(), _CLONE_NEWNET)


class Host:
    """A network namespace.

    Attributes:
        prefix: the words that run a command on this host.
        is_cut_off: set it to drop all packets to and from this host.
        sent_bytes: of the IP packets to other sites.
    """

    def __init__(self, address, site, cleanups):
        self.address = address
        self.site = site
        self.is_cut_off = False
        self.sent_bytes = 0
        self._cleanups = cleanups
        with _restoring_namespace():
            _call_libc("unshare", _CLONE_NEWNET)
            self._namespace = self._open(_OWN_NAMESPACE, os.O_RDONLY)
            self.device = self._open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            fcntl.ioctl(self.device, _TUNSETIFF, struct.pack("16sH22x", b"eth0", _TUN_FLAGS))
            fcntl.ioctl(self.device, _TUNSETOFFLOAD, _OFFLOADS)
            # CUBIC is the default of most distributions, but not of every kernel.
            commands = f"""link set lo up
                link set eth0 up txqueuelen 10000 gso_max_size 16000
                address add {address}/32 dev eth0
                route add 10.77.0.0/24 dev eth0 congctl cubic"""
            subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
        self.prefix = ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self._namespace}"]
        # Nodes take their default names from the host's name.
        named = f'hostname host-{address.rpartition(".")[2]} && exec "$@"'
        self.prefix += ["unshare", "--uts", "sh", "-c", named, "sh"]

    def _open(self, path, flags):
        descriptor = os.open(path, flags)
        self._cleanups.callback(os.close, descriptor)
        return descriptor

    @contextmanager
    def entered(self):
        """The sockets that this thread creates in the block belong to the host. Do not await in
        the block, because other tasks would run on the host, too."""
        with _restoring_namespace():
            _call_libc("setns", self._namespace, _CLONE_NEWNET)
            yield

    def popen(self, *command, **options):
        """Starts a process, which is killed when the network closes."""
        process = self._cleanups.enter_context(
            subprocess.Popen([*self.prefix, *map(str, command)], **options)
        )
        self._cleanups.callback(process.kill)
        return process


class Network:
    """Sites, each with one link to all others. The attributes may change at any time.

    Attributes:
        rtt: the round trip between two sites, in seconds.
        mbit: the rate of each site's link in each direction, in Mbit/s.
        queue: a link drops a packet that would wait longer than this many seconds.
        loss: the fraction of the packets that are lost, in each direction.
    """

    def __init__(self, *, rtt=0.0, mbit=math.inf, queue=0.05, loss=0.0):
        self.rtt = rtt
        self.mbit = mbit
        self.queue = queue
        self.loss = loss
        self._by_address = {}
        self._by_device = {}
        self._busy_until = Counter()  # by site and direction
        self._timers = []
        self._order = itertools.count()
        self._random = random.Random(1)
        self._closing = threading.Event()
        self._cleanups = ExitStack()

    def host(self, site=None):
        """Adds a host. Nothing slows the packets within a site; by default, each host is a site."""
        address = f"10.77.0.{len(self._by_address) + 1}"
        try:
            host = Host(address, site or address, self._cleanups)
        except PermissionError as error:
            not_here(f"cannot create a network namespace with a TUN device: {error}")
        self._by_address[socket.inet_aton(address)] = self._by_device[host.device] = host
        self._poll.register(host.device, select.EPOLLIN)
        return host

    def __enter__(self):
        if not (shutil.which("ip") and shutil.which("nsenter") and os.path.exists("/dev/net/tun")):
            not_here("links need ip, nsenter and /dev/net/tun")
        self._poll = self._cleanups.enter_context(select.epoll())
        self._forwarder = self._cleanups.enter_context(ThreadPoolExecutor(1)).submit(self._forward)
        return self

    def __exit__(self, *_):
        self._closing.set()
        with self._cleanups:
            self._forwarder.result()

    def _forward(self):
        with suppress(OSError):  # waiting for a core would lengthen the links
            os.setpriority(os.PRIO_PROCESS, threading.get_native_id(), -10)
        timers = self._timers
        while not self._closing.is_set():
            timeout = max(0, timers[0][0] - time.monotonic()) if timers else 0.05
            for device, _ in self._poll.poll(timeout):
                self._send(self._by_device[device], os.read(device, 1 << 17))
            while timers and timers[0][0] <= time.monotonic():
                _, _, function, arguments = heapq.heappop(timers)
                function(*arguments)

    def _call_at(self, when, function, *arguments):
        heapq.heappush(self._timers, (when, next(self._order), function, arguments))

    def _send(self, source, packet):
        segment_size, version, address = _HEADERS.unpack_from(packet)
        target = self._by_address.get(address)
        if version >> 4 != 4 or target is None or source.is_cut_off or target.is_cut_off:
            return
        if source.site == target.site:
            os.write(target.device, packet)
            return
        size = len(packet) - _VIRTIO_BYTES
        segments = math.ceil((size - _TCP_IP_BYTES) / segment_size) if segment_size else 1
        size += _TCP_IP_BYTES * (segments - 1)
        source.sent_bytes += size
        if self._random.random() < self.loss * segments:
            return
        if sent := self._enqueue((source.site, "out"), time.monotonic(), size):
            arrival = sent + self.rtt / 2
            self._call_at(arrival, self._receive, target, packet, size, arrival)

    def _receive(self, target, packet, size, arrival):
        if received := self._enqueue((target.site, "in"), arrival, size):
            self._call_at(received, os.write, target.device, packet)

    def _enqueue(self, link, now, size):
        """Returns when a packet will have passed the link, or None if the link's queue is full."""
        begins = max(now, self._busy_until[link])
        if begins - now > self.queue:
            return None
        self._busy_until[link] = begins + size * 8e-6 / self.mbit
        return self._busy_until[link]
