"""`gossip decode`: decodes packets to JSON, using the core's decoder.

A packet that the core rejects is a normal result. A line without a packet is an error: it is
reported in the output, and makes the exit code 1.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import click

from gossip._io.key_sources import find_keys
from gossip._runtime.diagnostics.packet_decoder import decode_to_dict
from gossip.cli import _options
from gossip.cli._hexdump import Datagram, extract_datagram, read
from gossip.config import Config
from gossip.errors import GossipError
from gossip.keys import checked_key, parse_key

# Magic numbers of pcap and pcapng files, as they appear when read as text.
CAPTURE_MAGIC = [
    bytes.fromhex(mark).decode(errors="surrogateescape")
    for mark in ("d4c3b2a1", "4d3cb2a1", "4d3c2b1a")
]
SHOWN_MAX = 60


class LineError(GossipError):
    """A line of the input holds no packet."""


@dataclass(frozen=True, slots=True)
class Receiver:
    """The keys and label with which packets are decoded."""

    keys: Sequence[bytes] = ()
    label: bytes = b""


@click.command("decode")
@click.argument("file", type=click.Path(exists=True, dir_okay=False, allow_dash=True), default="-")
@_options.key
@_options.key_file
@_options.label
def command(file: str, key: str | None, key_file: str | None, label: str) -> None:
    """Decode the packets of a file, or of standard input, to one JSON object per line.

    A packet is a line in hexadecimal, or a multi-line dump from tcpdump, Wireshark, xxd or hexdump.
    To see the traffic of a running pool:

    \b
      tcpdump -l -x udp port 7946 | gossip decode --key-file gossip.key

    A line may also be {"hex": HEX, "context": {"keys": [KEY], "label": TEXT}}.

    If a node would reject the packet, "error" says why. The exit code is 1 if a line has no packet.
    """
    # A loopback address, so that the config is valid without a key.
    config = Config(key=key, key_file=key_file, label=label, bind="127.0.0.1:0")
    receiver = Receiver(find_keys(config, os.environ), label.encode())
    errors, advised = 0, bool(receiver.keys)
    with click.open_file(file, encoding="utf-8-sig", errors="surrogateescape") as lines:
        if lines.isatty():
            click.echo("Waiting for packets in hexadecimal, one per line; Ctrl-D ends.", err=True)
        for entry in read(lines):
            try:
                packet = decode(entry, receiver)
            except LineError as error:
                errors += 1
                packet = {"error": str(error)}
            click.echo(json.dumps(packet, sort_keys=True))
            if not advised and looks_encrypted(packet):
                click.echo("Is the pool encrypted? Then give --key-file.", err=True)
                advised = True
    raise click.exceptions.Exit(1 if errors else 0)


def decode(entry: str | Datagram, receiver: Receiver) -> dict[str, Any]:
    """Decodes a line or a dump. Raises LineError if it contains no packet."""
    if isinstance(entry, str):
        entry, receiver = parse_line(entry, receiver)
    try:
        packet = decode_to_dict(entry.payload, receiver.keys, receiver.label)
    except ValueError as error:
        raise LineError(f"not a packet: {error}") from error
    if entry.source is not None:
        packet |= {"source": str(entry.source), "destination": str(entry.destination)}
    return packet


def looks_encrypted(packet: dict[str, Any]) -> bool:
    """Returns whether a packet decoded without a key looks encrypted: its first byte is an
    encryption version, 0 or 1, which the decoder took for a message type."""
    message = packet.get("message", {})
    return "error" in message and message.get("type") in (0, 1)


def parse_line(line: str, receiver: Receiver) -> tuple[Datagram, Receiver]:
    """Parses a line into a datagram, stripping any capture headers, and its receiver."""
    text = line
    if line.startswith("{"):
        text, receiver = parse_object(line, receiver)
    try:
        data = bytes.fromhex(text.removeprefix("0x").replace(":", ""))
    except ValueError as error:
        if any(mark in line for mark in CAPTURE_MAGIC):
            raise GossipError(
                "this is a capture file; read it with: tcpdump -x -r FILE | gossip decode"
            ) from error
        shown = text if len(text) <= SHOWN_MAX else f"{text[:SHOWN_MAX]}..."
        raise LineError(f"not a packet in hexadecimal: {shown!r}") from error
    return extract_datagram(data) or Datagram(data), receiver


def parse_object(line: str, receiver: Receiver) -> tuple[str, Receiver]:
    """Parses a JSON line into hex text and a receiver; its context overrides `receiver`."""
    try:
        entry = json.loads(line)
        context = entry.get("context", {})
        text, label = entry["hex"], context.get("label")
        keys = [parse_hex_or_base64_key(key) for key in context.get("keys") or []]
    except KeyError as error:
        raise LineError("the object has no 'hex'") from error
    except RecursionError as error:
        raise LineError("the object is nested too deeply") from error
    except (ValueError, TypeError, AttributeError, GossipError) as error:
        raise LineError(f"not a packet with its context: {error}") from error
    if not isinstance(text, str) or not isinstance(label, str | None):
        raise LineError("'hex' and 'label' must be strings")
    label_bytes = receiver.label if label is None else label.encode()
    return text, Receiver(keys or receiver.keys, label_bytes)


def parse_hex_or_base64_key(text: str) -> bytes:
    """Parses a key in hexadecimal or base64."""
    try:
        return checked_key(bytes.fromhex(text))
    except (ValueError, GossipError):
        return parse_key(text)
