"""The wire format of Serf's agent RPC (Serf §15): a sequence of msgpack objects. No I/O.

A request or response is a header, followed by a body if the command has one. Stream records are
interleaved with responses, and carry the sequence number of the request that opened the stream.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

import msgpack

from gossip.rpc import limits

Body = dict[str, Any]

VERSION = 1


class WireError(ValueError):
    """The bytes are not valid RPC, so the connection must be closed."""


# Field types. Each function validates and converts a value; `_MISSING` has the defaults.


def text(value: object) -> str:
    """Validates a string. Also accepts bytes, because the old msgpack format has one type for
    both."""
    if isinstance(value, bytes):
        return value.decode("utf-8", "surrogateescape")
    return str(_of(str, value))


def data(value: object) -> bytes | None:
    return value.encode("utf-8", "surrogateescape") if isinstance(value, str) else _of(bytes, value)


def flag(value: object) -> bool:
    return bool(_of(bool, value))


def number(value: object) -> int:
    if isinstance(value, bool) or not isinstance(value, int):
        raise WireError(f"a number was expected, not {type(value).__name__}")
    return value


def unsigned(value: object) -> int:
    if number(value) < 0:
        raise WireError("a number of 0 or more was expected")
    return number(value)


def texts(value: object) -> list[str]:
    return [text(each) for each in _of(list, value)]


def text_map(value: object) -> dict[str, str]:
    return {text(key): text(each) for key, each in _of(dict, value).items()}


def _of(kind: type[Any], value: object) -> Any:
    if not isinstance(value, kind):
        raise WireError(f"a {kind.__name__} was expected, not {type(value).__name__}")
    return value


Check = Callable[[object], Any]
Fields = Mapping[str, Check]

_MISSING: dict[Check, Callable[[], Any]] = {
    text: str,
    data: lambda: None,
    flag: bool,
    number: int,
    unsigned: int,
    texts: list,
    text_map: dict,
}


def read_fields(fields: Fields, value: object) -> Body:
    """Decodes a struct from a map, from a list in field order, or from nil (all defaults)."""
    if value is None:
        value = {}
    elif isinstance(value, list):
        value = dict(zip(fields, value, strict=False))
    found = {text(key): each for key, each in _of(dict, value).items()}
    return {
        name: _MISSING[check]() if found.get(name) is None else check(found[name])
        for name, check in fields.items()
    }


@dataclass(frozen=True, slots=True)
class Command:
    """The shape of a command's request and response.

    request: the fields of the request body, or None if it has no body. response: whether the
    response has a body; on_error: even on failure. records: whether stream records follow.
    """

    request: Fields | None = None
    response: bool = False
    on_error: bool = False
    records: bool = False


_KEY = Command({"Key": text}, response=True, on_error=True)

COMMANDS: Mapping[str, Command] = {
    "handshake": Command({"Version": number}),
    "auth": Command({"AuthKey": text}),
    "event": Command({"Name": text, "Payload": data, "Coalesce": flag}),
    "force-leave": Command({"Node": text, "Prune": flag}),
    "join": Command({"Existing": texts, "Replay": flag}, response=True, on_error=True),
    "members": Command(response=True),
    "members-filtered": Command({"Tags": text_map, "Status": text, "Name": text}, response=True),
    "tags": Command({"Tags": text_map, "DeleteTags": texts}),
    "stream": Command({"Type": text}, records=True),
    "monitor": Command({"LogLevel": text}, records=True),
    "stop": Command({"Stop": unsigned}),
    "leave": Command(),
    "query": Command(
        {
            "FilterNodes": texts,
            "FilterTags": text_map,
            "RequestAck": flag,
            "RelayFactor": unsigned,
            "Timeout": number,
            "Name": text,
            "Payload": data,
            "Early": flag,  # an extension that Serf ignores: finish once all have responded
        },
        records=True,
    ),
    "respond": Command({"ID": unsigned, "Payload": data}),
    "install-key": _KEY,
    "use-key": _KEY,
    "remove-key": _KEY,
    "list-keys": Command(response=True, on_error=True),
    "stats": Command(response=True),
    "get-coordinate": Command({"Node": text}, response=True),
    # Extensions: only for agents whose stats contain `gossip`.
    "gossip-members": Command(response=True),
    "gossip-stats": Command(response=True),
    "gossip-keys": Command(response=True),
    "gossip-leave": Command(),  # responds when the agent has closed its Raft group
    "gossip-doctor": Command({"Nodes": texts}, response=True),
    "gossip-why": Command({"Node": text}, response=True),
    "gossip-events": Command({"Kinds": texts}, records=True),
    "gossip-ask": Command({"Question": text, "Given": text}, response=True),  # JSON inside
}

# Errors raised before a command runs. No body follows them, whatever the command.
HANDSHAKE_REQUIRED = "Handshake required"
AUTH_REQUIRED = "Authentication required"
UNSUPPORTED = "Unsupported command"
BEFORE_RUNNING = frozenset({HANDSHAKE_REQUIRED, AUTH_REQUIRED, UNSUPPORTED})

WRONG_KEY = "Invalid authentication token"

_HEADER = {"Command": text, "Seq": unsigned}
_RESPONSE_HEADER = {"Error": text, "Seq": unsigned}


def encode(*values: object) -> bytes:
    """Encodes the values as consecutive msgpack objects."""
    packed = (msgpack.packb(each, unicode_errors="surrogateescape") for each in values)
    return b"".join(packed)


def response_header(seq: int, error: str = "") -> Body:
    """Returns the header of a response or of a stream record."""
    return {"Error": error, "Seq": seq}


BUFFER_RESET_BYTES = 1 << 16
"""The unpacker is replaced after this many bytes, because its buffer never shrinks."""


class MsgpackReader:
    """An incremental msgpack decoder with size limits."""

    def __init__(self, size: int, items: int) -> None:
        self._size = size
        self._begin(items)

    def _begin(self, items: int) -> None:
        self._items = items
        self._fed = self._done = 0
        self._unpacker = msgpack.Unpacker(
            raw=False,
            unicode_errors="surrogateescape",
            strict_map_key=False,
            max_buffer_size=self._size,
            max_array_len=items,
            max_map_len=items,
        )

    def set_item_limit(self, items: int) -> None:
        """Changes the maximum length of lists and maps."""
        rest = self._unpacker.read_bytes(self.unfinished)
        self._begin(items)
        self.feed(rest)

    @property
    def unfinished(self) -> int:
        """The number of bytes after the last complete object."""
        return self._fed - self._done

    def feed(self, received: bytes) -> None:
        self._fed += len(received)
        try:
            self._unpacker.feed(received)
        except msgpack.BufferFull:
            raise self._too_long() from None

    def _too_long(self) -> WireError:
        return WireError(f"a message is longer than {self._size} bytes")

    def next(self) -> list[object]:
        """Returns a list with the next object, or an empty list if it is incomplete."""
        try:
            found = self._unpacker.unpack()
        except msgpack.OutOfData:
            if self.unfinished > self._size:  # max_buffer_size does not cover a long list
                raise self._too_long() from None
            if not self.unfinished and self._fed > BUFFER_RESET_BYTES:
                self._begin(self._items)
            return []
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise WireError(f"invalid msgpack: {error or type(error).__name__}") from None
        self._done = self._unpacker.tell()
        return [found]


@dataclass(frozen=True, slots=True)
class Request:
    """A request for the server to execute."""

    command: str
    seq: int
    body: Body


@dataclass(slots=True)
class Session:
    """The server side of the protocol: handshake, authentication, then requests.

    Pass received bytes to `feed`. Then call `next` until it returns None: it returns bytes to
    write, or a request to execute. If the agent has no key, every client is trusted.

    refusal: if set, the error for every command except the handshake.
    has_refused: a command has got that error.
    closed: the connection must be closed. key_rejected: the last `next` refused a wrong key.
    """

    auth_key: str = ""
    refusal: str = ""
    has_refused: bool = False
    trusted: bool = False
    closed: bool = False
    key_rejected: bool = False
    _handshake_done: bool = False
    _header: Body = field(default_factory=lambda: {"Command": "", "Seq": 0})
    _fields: Fields | None = None
    _objects: MsgpackReader = field(
        default_factory=lambda: MsgpackReader(limits.REQUEST_BYTES, limits.UNAUTHENTICATED_ITEMS)
    )

    def __post_init__(self) -> None:
        if not (self.auth_key or self.refusal):
            self._trust()

    def feed(self, received: bytes) -> None:
        """Adds received bytes. Raises WireError if a request is too long."""
        self._objects.feed(received)

    @property
    def unfinished(self) -> int:
        """The size of the incomplete request, in bytes."""
        return self._objects.unfinished

    def next(self) -> Request | bytes | None:
        self.key_rejected = False
        while not self.closed:
            found = self._objects.next()
            if not found:
                return None
            if self._fields is not None:
                body, self._fields = read_fields(self._fields, found[0]), None
                return self._run(body)
            refusal = self._begin(found[0])
            if refusal:
                return encode(response_header(self._header["Seq"], refusal))
            if self._fields is None:
                return self._run({})
        return None

    def _begin(self, header: object) -> str:
        """Parses a header; omitted fields keep their last values. Returns an error, or ""."""
        fields = dict(zip(_HEADER, header, strict=False)) if isinstance(header, list) else header
        self._header = read_fields(_HEADER, self._header | _of(dict, fields or {}))
        command = self._header["Command"]
        if not self._handshake_done and command != "handshake":
            self.closed = True
            return HANDSHAKE_REQUIRED
        if self.refusal and command != "handshake":
            self.has_refused = True
            return self.refusal
        if not self.trusted and command not in ("handshake", "auth"):
            return AUTH_REQUIRED
        if command not in COMMANDS:
            self.closed = True
            return UNSUPPORTED
        self._fields = COMMANDS[command].request
        return ""

    def _run(self, body: Body) -> Request | bytes:
        command, seq = self._header["Command"], self._header["Seq"]
        if command == "handshake":
            return encode(response_header(seq, self._handshake(body["Version"])))
        if command == "auth":
            return encode(response_header(seq, self._authenticate(body["AuthKey"])))
        return Request(command, seq, body)

    def _handshake(self, version: int) -> str:
        if version != VERSION:
            return "Unsupported IPC version"
        if self._handshake_done:
            return "Handshake already performed"
        self._handshake_done = True
        return ""

    def _authenticate(self, key: str) -> str:
        given, wanted = (each.encode("utf-8", "surrogateescape") for each in (key, self.auth_key))
        if not hmac.compare_digest(given, wanted):
            self.key_rejected = True
            return WRONG_KEY
        if not self.trusted:
            self._trust()
        return ""

    def _trust(self) -> None:
        self.trusted = True
        self._objects.set_item_limit(limits.REQUEST_ITEMS)


@dataclass(frozen=True, slots=True)
class Response:
    """An agent's response to a request. error: "" on success."""

    seq: int
    error: str
    body: Any = None


@dataclass(frozen=True, slots=True)
class Record:
    """One item of a stream, monitor or query."""

    seq: int
    body: Any


class ClientSession:
    """The client side of the protocol: encodes requests, and decodes responses and records."""

    def __init__(self) -> None:
        self._objects = MsgpackReader(limits.RESPONSE_BYTES, limits.RESPONSE_ITEMS)
        self._seq = 0
        self._pending: dict[int, Command] = {}
        self._streams: set[int] = set()
        self._header: Body | None = None

    def request(self, command: str, body: Body | None = None) -> tuple[int, bytes]:
        """Encodes a request. Returns its sequence number and its bytes."""
        self._seq += 1
        spec = self._pending[self._seq] = COMMANDS[command]
        header = {"Command": command, "Seq": self._seq}
        return self._seq, encode(header, *([] if spec.request is None else [body or {}]))

    def feed(self, received: bytes) -> None:
        """Adds received bytes. Raises WireError if a response is too long."""
        self._objects.feed(received)

    def next(self) -> Response | Record | None:
        """Returns the next complete response or record, or None."""
        while found := self._objects.next():
            if self._header is not None:
                seq, error = self._header["Seq"], self._header["Error"]
                self._header = None
                if seq in self._streams:
                    return Record(seq, found[0])
                return self._end(seq, error, found[0])
            header = read_fields(_RESPONSE_HEADER, found[0])
            seq, error = header["Seq"], header["Error"]
            if seq not in self._streams and not self._has_body(seq, error):
                return self._end(seq, error)
            self._header = header
        return None

    def end_stream(self, seq: int) -> None:
        """Marks the stream of this request as finished."""
        self._streams.discard(seq)

    def _has_body(self, seq: int, error: str) -> bool:
        spec = self._pending.get(seq)
        if spec is None:
            raise WireError(f"a response to the unknown request {seq}")
        if error:
            return spec.on_error and error not in BEFORE_RUNNING
        return spec.response

    def _end(self, seq: int, error: str, body: object = None) -> Response:
        if self._pending.pop(seq).records and not error:
            self._streams.add(seq)
        return Response(seq, error, body)
