"""The packet trace of a node: a file with one JSON line for each packet, in the form of `gossip
decode`.

The endpoint copies each packet that it receives or sends, and never waits (`udp.pyx`). A thread
decodes and writes them, so that neither a large pool nor a slow disk delays the node.
"""

from __future__ import annotations

import _socket
import json
import logging
import os
import socket
import stat
import struct
from contextlib import closing
from pathlib import Path
from typing import Any

from gossip._io import gevent_compat, limits
from gossip._io.files import absolute_path, write_all
from gossip._runtime.diagnostics.packet_decoder import decode_to_dict
from gossip.config import Config
from gossip.errors import ConfigError
from gossip.keyring import Keyring
from gossip.members import Address

_log = logging.getLogger("gossip")

_HEAD = struct.Struct("=qIHBB16s")  # `traced_t` of udp.pyx
_PACKET_BYTES_MAX = 65536
_BEGIN = b'{"time": '

# Byte fields that are written out; all others are replaced by their length.
_SHOWN = frozenset({"Addr", "IP", "SourceAddr", "Target", "Vsn"})

# The first byte, in hex, of each user message that may contain an encryption key: a Serf query
# (04), its response (05), a relayed message (09), a key request (07) and a key response (08).
_MAY_HOLD_KEY = ("04", "05", "07", "08", "09")
_KEY_RESPONSE = "08"


class Trace:
    """Writes the packets that a node's endpoints copy to it, until it is closed.

    The keyring's keys decrypt the packets, and are never written. `address` is the local node's.
    """

    def __init__(self, node: str, config: Config, keyring: Keyring, address: Address) -> None:
        """Raises ConfigError when the file cannot be used."""
        self._node = node
        self._keyring = keyring
        self._label = config.label.encode()
        self._address = str(address)
        self._payloads = config.trace_payloads
        path = Path(config.trace_file or "").expanduser()
        try:
            self._file = TraceFile(path)
        except OSError as error:
            raise ConfigError({"trace_file": f"{path}: {error.strerror}"}) from None
        except ValueError as error:
            raise ConfigError({"trace_file": str(error)}) from None
        # Not from `socket`: gevent's sockets belong to the thread that made them.
        self._inbox, self._outbox = _socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._thread = gevent_compat.real_thread("gossip trace", self._run)
        self._thread.start()

    def descriptor(self) -> int:
        """Returns a new descriptor to which an endpoint copies its packets. The endpoint owns
        it."""
        return os.dup(self._outbox.fileno())

    def close(self) -> None:
        """Flushes the queued packets and stops the thread, with a timeout in case the disk
        hangs."""
        try:
            self._outbox.settimeout(limits.DISK_END_SECONDS)
            self._outbox.send(b"")
        except OSError:  # the thread has ended, or hangs
            pass
        finally:
            self._outbox.close()
        self._thread.join(limits.DISK_END_SECONDS)

    def _run(self) -> None:
        try:
            with closing(self._inbox), self._file:
                while copy := self._inbox.recv(_HEAD.size + _PACKET_BYTES_MAX):
                    self._file.write(self._line(copy))
        except OSError as error:
            text = "%s: the packet trace %s was stopped: %s"
            _log.error(text, self._node, self._file.path, error.strerror)

    def _line(self, copy: bytes) -> bytes:
        at_ns, lost, port, sent, length, ip = _HEAD.unpack_from(copy)
        peer = str(Address.from_bytes(ip[:length], port))
        try:
            packet = decode_to_dict(copy[_HEAD.size :], self._keyring.keys, self._label)
        except ValueError as error:
            packet = {"error": str(error)}
        packet = _without_keys(packet) if self._payloads else _without_payloads(packet)
        packet |= {"direction": "out" if sent else "in", "bytes": len(copy) - _HEAD.size}
        packet["source"], packet["destination"] = (
            (self._address, peer) if sent else (peer, self._address)
        )
        if lost:
            packet["lost_before"] = lost
        rest = json.dumps(packet, sort_keys=True)[1:]
        return b"%s%.6f, %s\n" % (_BEGIN, at_ns / 1e9, rest.encode())


class TraceFile:
    """A trace file with mode 0600. At half of TRACE_BYTES it is rotated to `<path>.1`."""

    def __init__(self, path: Path) -> None:
        """Raises OSError, and ValueError for an existing file that is not a trace, which stays as
        it is."""
        self.path = absolute_path(path)
        self._older = self.path.with_name(path.name + ".1")
        if self._older.exists():
            os.close(_open(self._older))
        self._descriptor = _open(path)

    def write(self, line: bytes) -> None:
        if os.fstat(self._descriptor).st_size + len(line) > limits.TRACE_BYTES // 2:
            os.replace(self.path, self._older)
            os.close(self._descriptor)
            self._descriptor = _open(self.path)
        write_all(self._descriptor, line)

    def __enter__(self) -> TraceFile:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._descriptor)


def _open(path: Path) -> int:
    """Opens an existing trace for appending, or creates one."""
    flags = os.O_RDWR | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    descriptor = os.open(path, flags, 0o600)
    try:
        facts = os.fstat(descriptor)
        if not stat.S_ISREG(facts.st_mode) or os.pread(descriptor, len(_BEGIN), 0) not in (
            b"",
            _BEGIN,
        ):
            raise ValueError(f"{path} exists and is not a packet trace; choose another name")
        if facts.st_uid != os.geteuid():
            raise ValueError(f"{path} belongs to another user, who could read it")
        os.fchmod(descriptor, 0o600)
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


def _without_payloads(value: Any, name: str = "") -> Any:
    """Replaces byte strings by their lengths, except addresses and versions."""
    if isinstance(value, list):
        return [_without_payloads(each) for each in value]
    if not isinstance(value, dict):
        return value
    if "$hex" in value:
        return value if name in _SHOWN else {"bytes": len(value["$hex"]) // 2}
    return {key: _without_payloads(each, key) for key, each in value.items()}


def _without_keys(value: Any, name: str = "") -> Any:
    """Like `_without_payloads`, but only for messages that may contain encryption keys."""
    if isinstance(value, list):
        return [_without_keys(each) for each in value]
    if not isinstance(value, dict):
        return value
    # "Buf" is compressed data, which is shown decoded under "inner".
    if name == "Buf" or _may_hold_key(value):
        return _without_payloads(value)
    return {key: _without_keys(each, key) for key, each in value.items()}


def _may_hold_key(message: dict[str, Any]) -> bool:
    if "payload" in message:
        serf = message.get("serf")
        if serf is None:
            return str(message["payload"]["$hex"]).startswith(_MAY_HOLD_KEY)
        return _may_hold_key(serf)
    if "inner" in message:
        return "error" in message["inner"] or _may_hold_key(message["inner"])
    body = message.get("body") or {}
    payload = body.get("Payload") or {}
    return str(body.get("Name", "")).startswith("_serf_") or str(
        payload.get("$hex", "")
    ).startswith(_KEY_RESPONSE)
