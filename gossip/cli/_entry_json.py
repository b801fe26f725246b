"""The entries of a stored row as JSON, without the annotations of the user's program.

docs/internals/protocol/values.md specifies the format. Unlike a receiver, this reads each wrapper
as what it holds, so a dataclass is shown as its fields.
"""

from __future__ import annotations

import math
from typing import Any

import msgpack

_UNION_TAG = b"\xdc\x00\x04"
_ARRAYS = {*range(0x90, 0xA0), 0xDC, 0xDD}
_MAPS = {*range(0x80, 0x90), 0xDE, 0xDF}
_EXTENSION_HEAD_BYTES = {0xC7: 3, 0xC8: 4, 0xC9: 6, **dict.fromkeys(range(0xD4, 0xD9), 2)}
_WRAPPERS, _LARGE_INT = (1, 3, 4, 5), 2
_DECIMAL_BITS_MAX = 2048  # Python refuses to write or parse very many digits
_DEPTH_MAX = 200  # the module json recurses, also in the program that reads the output


def entry_fields(value: bytes) -> dict[str, Any]:
    """The field `entries` of a row. If the row is not valid, that is None, beside an `error`."""
    try:
        pairs = msgpack.unpackb(value) if value else []
        if type(pairs) is not list or any(type(each) is not bytes for each in pairs):
            raise ValueError("it is no list of entries")
        return {"entries": [*map(_entry, pairs)]}
    except (ValueError, TypeError, IndexError, msgpack.UnpackException) as error:
        return {"entries": None, "error": f"cannot decode it: {str(error) or 'it is malformed'}"}


def _entry(data: bytes) -> dict[str, Any]:
    reader = msgpack.Unpacker(unicode_errors="surrogatepass")
    reader.feed(data)
    match _read(data, reader, 0):
        case [key, value] if reader.tell() == len(data):
            return {"key": key, "value": value}
    raise ValueError("an entry is no pair of a key and a value")


def _read(data: bytes, reader: msgpack.Unpacker, depth: int) -> Any:
    if (depth := depth + 1) > _DEPTH_MAX:
        raise ValueError(f"it has more than {_DEPTH_MAX} levels")
    kind = data[at := reader.tell()]
    if kind in _ARRAYS:
        items = [_read(data, reader, depth) for _ in range(reader.read_array_header())]
        return items[1] if data.startswith(_UNION_TAG, at) else items
    if kind in _MAPS:
        count = reader.read_map_header()
        pairs = [(_read(data, reader, depth), _read(data, reader, depth)) for _ in range(count)]
        return dict(pairs) if all(type(key) is str for key, _ in pairs) else pairs
    if head := _EXTENSION_HEAD_BYTES.get(kind):
        if (code := data[at + head - 1]) in _WRAPPERS:
            reader.read_bytes(head)
            return _read(data, reader, depth)
        if code != _LARGE_INT:
            raise ValueError(f"it has the unknown extension {code}")
        number = int.from_bytes(reader.unpack().data, signed=True)
        return number if number.bit_length() <= _DECIMAL_BITS_MAX else hex(number)
    value = reader.unpack()
    if type(value) is bytes:
        return {"bytes_hex": value.hex()}
    return str(value) if type(value) is float and not math.isfinite(value) else value
