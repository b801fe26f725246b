"""The messages that carry a call. They copy neither large arguments nor a large result.

`Outgoing` and `Run` do the same for the first attempt of a plain call.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from gossip._app.functions.responses import RETURNED, LargeResult
from gossip._app.messages import Message, Payload, Peer
from gossip._app.values.codec import Codec, pack

Fields: TypeAlias = tuple[str, bytes, bool, float, bytes, str, float, bool]
"""The arguments of `Executor.on_call`."""

_FIELDS: Final = Codec(Fields, "a call")
_DATA_INDEX: Final = 1  # of the encoded arguments, among the fields of a call
_BIN32_HEAD_BYTES: Final = 5


class CallMessage(Message[..., bytes]):
    """A message whose arguments are the fields of a call."""

    def encode_call(self, fields: Sequence[Any], *before: object) -> Payload:
        """`before` has the other arguments of a `WrappedCallMessage`."""
        if type(fields[_DATA_INDEX]) is bytes:
            return self.encode((*before, fields) if before else fields)
        name, data, *rest = fields
        without_data = _FIELDS.to_plain((name, b"", *rest))
        packed = pack([self.kind, *before, without_data] if before else [self.kind, *without_data])
        tail = b"".join(map(pack, without_data[_DATA_INDEX + 1 :]))
        return packed.removesuffix(pack(b"") + tail) + _bin32_head(len(data)), data, tail

    def encode_reply(self, result: object) -> Payload:
        if type(result) is LargeResult:
            return _bin32_head(len(result.whole)), result.whole, b""
        return super().encode_reply(result)

    def decode_result(self, peer: Peer, data: bytes | memoryview) -> bytes:
        if type(data) is memoryview:
            whole = data[_BIN32_HEAD_BYTES:]
            if data[: _BIN32_HEAD_BYTES + 1] == _bin32_head(len(whole)) + RETURNED:
                return LargeResult(whole)
        return super().decode_result(peer, data)


class WrappedCallMessage(CallMessage):
    """A message whose last argument is a tuple of the fields of a call. Its handler may get the
    encoded arguments of the call as a memoryview."""

    def __init__(self, kind: str, handler: Callable[..., Any]) -> None:
        super().__init__(kind, handler)
        self.view_path = len(self._codecs), _DATA_INDEX

    def decode(self, body: list[object]) -> list[object]:
        index = len(self._codecs) - 1
        match body[index:]:
            case [[name, memoryview() as data, *rest], *_]:
                checked: list[Any] = super().decode([*body[:index], [name, b"", *rest]])
                name, _, *rest = checked.pop()
                return [*checked, (name, data, *rest)]
        return super().decode(body)


def _bin32_head(size: int) -> bytes:
    """What msgpack writes before large bytes."""
    return b"\xc6" + size.to_bytes(4)
