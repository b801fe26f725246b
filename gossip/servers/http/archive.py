"""The file of a snapshot: rows of JSON in an archive that Consul's tools can check. Pure.

This is a `.tar.gz` with `meta.json`, `state.bin` and `SHA256SUMS`.
"""

from __future__ import annotations

import gzip
import io
import json
import tarfile
from collections.abc import Iterable, Mapping
from hashlib import sha256
from typing import Any

from gossip.servers.http.reading import Refusal

Row = Mapping[str, Any]

FORMAT = "gossip-core keys 1"


def packed(rows: Iterable[Row], index: int) -> bytes:
    """index: that of the last change."""
    state = "".join(f"{json.dumps(row)}\n" for row in ({"format": FORMAT}, *rows)).encode()
    about = {"Version": 1, "ID": FORMAT, "Index": index, "Term": 1, "Size": len(state)}
    files = {"meta.json": json.dumps(about).encode(), "state.bin": state}
    sums = "".join(f"{sha256(data).hexdigest()}  {name}\n" for name, data in files.items())
    files["SHA256SUMS"] = sums.encode()
    file = io.BytesIO()
    with tarfile.open(fileobj=file, mode="w") as archive:
        for name, data in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(data), 0o600
            archive.addfile(entry, io.BytesIO(data))
        end = archive.offset + 2 * tarfile.BLOCKSIZE  # Consul refuses the padding behind that
    return gzip.compress(file.getvalue()[:end], 3)


def unpacked(data: bytes, most: int) -> list[dict[str, Any]]:
    """The rows. most: bytes of all files. Raises Refusal: it is damaged, or another file."""
    files = {}
    try:
        with tarfile.open(fileobj=io.BytesIO(data), mode="r:gz") as archive:
            for entry in archive:
                most -= entry.size
                if most < 0:
                    raise Refusal(413, "the snapshot is too large")
                file = archive.extractfile(entry)
                files[entry.name] = b"" if file is None else file.read()
    except (tarfile.TarError, OSError, EOFError, ValueError) as error:
        raise Refusal(400, f"this is not a snapshot, or it is damaged: {error}") from None
    state = files.get("state.bin", b"")
    if f"{sha256(state).hexdigest()}  state.bin\n".encode() not in files.get("SHA256SUMS", b""):
        raise Refusal(400, "the snapshot is damaged: its content does not match its checksum")
    first, _, rest = state.partition(b"\n")
    if first != json.dumps({"format": FORMAT}).encode():
        text = "this snapshot is not from gossip-core: move the keys with `consul kv export`"
        raise Refusal(400, text)
    return [json.loads(line) for line in rest.splitlines()]
