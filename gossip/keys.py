"""Generates, encodes and parses gossip encryption keys. Does no file I/O."""

from __future__ import annotations

import base64
import re
from collections.abc import Iterator, Sequence
from typing import TypeAlias

from gossip.errors import KeyringError

Keys: TypeAlias = bytes | str | Sequence[bytes | str]
"""One key or several, as bytes or as text, the primary one first."""

KEY_SIZES = (16, 24, 32)
_ADVICE = "make one with: gossip keygen"

# Matches a name in front of a key: `GOSSIP_KEY=...`, `export KEY="..."`, `encrypt: ...`. Base64 has
# `=` only at its end, so text after the `=` indicates an assignment. The lookahead excludes a
# 32-byte key (43 characters and one `=`) that is followed by a quote or another key.
_NAMED = re.compile(
    r"""(?!["']?[\w-]{43}=)(?:export\s+)?["']?(\w[\w.-]*)["']?\s*[:=]\s*(?=[^\s=])"""
)
_NAME_OF_KEY = re.compile("key|encrypt|secret", re.I)
_COMMENT = re.compile(r"#.*|(?:^|\s)(?://|;)\s.*")  # a key may begin with //
_QUOTES = "\"'`\u201c\u201d\u2018\u2019\u201e\u201a"


def generate_key(size: int = 32) -> bytes:
    """Generates a random key.

    Args:
        size: 16, 24 or 32 bytes, for AES-128, AES-192 or AES-256.
    """
    if size not in KEY_SIZES:
        raise KeyringError("key size must be 16, 24 or 32 bytes")
    import secrets  # slow to import

    key = secrets.token_bytes(size)
    # The certificate authority rejects a key that looks hand-picked.
    return generate_key(size) if looks_chosen(key) else key


def encode_key(key: bytes) -> str:
    """Encodes a key as base64, the format of key files, Serf and Consul."""
    return base64.b64encode(key).decode("ascii")


def parse_key(text: str) -> bytes:
    """Parses a key from base64, or from 48 or 64 hexadecimal digits.

    URL-safe and unpadded base64 are accepted. A text of 32 hexadecimal digits is parsed as base64,
    and so gives a 24-byte key.

    Raises:
        KeyringError: the text is not a valid key.
    """
    text = _checked_text(text).strip("\ufeff \t\r\n" + _QUOTES)
    if len(text) in (48, 64) and re.fullmatch("[0-9a-fA-F]+", text):
        return bytes.fromhex(text)
    if re.search(r"\s", text):
        raise KeyringError(f"the key is not base64: it has spaces in it; {_ADVICE}")
    filled = text.translate({ord("-"): "+", ord("_"): "/"}) + "=" * (-len(text) % 4)
    try:
        key = base64.b64decode(filled, validate=True)
    except ValueError as error:
        raise KeyringError(f"the key is not base64 ({error}); {_ADVICE}") from None
    if filled != text and looks_chosen(key):
        raise KeyringError(f"the key is not base64, it looks like words; {_ADVICE}")
    return _checked_size(key)


def parse_keys(text: str) -> tuple[bytes, ...]:
    """Parses the contents of a key file, and returns its keys, the primary first.

    The file has one base64 key per line, as `gossip keygen` prints it, or is JSON: Serf's keyring
    file, or the output of `gossip keygen --json`. A line may be an assignment (`GOSSIP_KEY=...`),
    and `#` begins a comment.

    Raises:
        KeyringError: the text contains no key, or an invalid one.
    """
    text = _checked_text(text).strip().lstrip("\ufeff")
    entries = list(
        _entries_in_json(text) if text.startswith(("[", "{")) else _entries_in_lines(text)
    )
    if not entries:
        raise KeyringError(f"it holds no key; {_ADVICE}")
    keys = []
    for location, entry in entries:
        try:
            keys.append(parse_key(entry))
        except KeyringError as error:
            raise KeyringError(f"{location}{error}" if len(entries) > 1 else str(error)) from None
    return tuple(keys)


def _checked_text(text: object) -> str:
    if not isinstance(text, str):
        raise KeyringError(f"the text of a key must be a string, not {type(text).__name__}")
    return text


def _entries_in_lines(text: str) -> Iterator[tuple[str, str]]:
    """Yields (location for error messages, key text). A line may hold several keys."""
    for number, line in enumerate(text.splitlines(), 1):
        location, line = f"line {number}: ", _COMMENT.sub("", line).strip()
        named = _NAMED.match(line)
        if named:
            if not _NAME_OF_KEY.search(named[1]):
                raise KeyringError(f"{location}this line assigns a setting that is not a key")
            line = line[named.end() :]
        yield from ((location, entry) for entry in re.split(r"[\s,]+", line) if entry)


def _entries_in_json(text: str) -> Iterator[tuple[str, str]]:
    """Like `_entries_in_lines`, for one or more concatenated JSON values."""
    import json  # slow to import

    decoder, at = json.JSONDecoder(), 0
    while at < len(text):
        try:
            value, at = decoder.raw_decode(text, at)
        except (ValueError, RecursionError) as error:
            raise KeyringError(f"the keyring file is not JSON: {error}") from None
        if isinstance(value, dict):
            value = [each for name, each in value.items() if _NAME_OF_KEY.search(name)]
        if not isinstance(value, list) or not all(isinstance(each, str) for each in value):
            raise KeyringError(
                'the keyring file must be a JSON array of base64 strings, or {"key": "..."}'
            )
        yield from ((f"key {number}: ", each) for number, each in enumerate(value, 1))
        while text[at : at + 1].isspace():
            at += 1


def given_keys(given: Keys) -> tuple[bytes, ...]:
    """Normalizes a `key` argument: bytes, text for `parse_keys`, or a sequence of either."""
    if isinstance(given, str):
        return parse_keys(given)
    if isinstance(given, Sequence) and not isinstance(given, bytes | bytearray | memoryview):
        return tuple(key for each in given for key in given_keys(each))
    if isinstance(given, bytes) and len(given) > max(KEY_SIZES):
        raise KeyringError("the key is base64 text as bytes; give it as a string")
    return (_checked_size(given),)


def _checked_size(key: object) -> bytes:
    if isinstance(key, bytes) and len(key) not in KEY_SIZES:
        raise KeyringError(f"key size must be 16, 24 or 32 bytes, not {len(key)}; {_ADVICE}")
    return checked_key(key)


def looks_chosen(key: bytes) -> bool:
    """Whether a key looks hand-picked: it is ASCII text, or its base64 resembles words or digits.

    False positives: one in 10,000 random 16-byte keys, and one in 100,000 longer ones.
    """
    letters = encode_key(key).rstrip("=")
    if letters in (letters.lower(), letters.upper()) or all(32 <= byte < 127 for byte in key):
        return True
    return letters.isalpha() and sum(map(str.islower, letters)) >= 0.75 * len(letters)


def checked_key(key: object) -> bytes:
    """Returns the key as bytes. Raises KeyringError if its type or size is wrong."""
    if not isinstance(key, bytes | bytearray | memoryview):
        raise KeyringError(
            f"a key must be bytes, not {type(key).__name__}; gossip.parse_key reads text"
        )
    if len(key) not in KEY_SIZES:
        raise KeyringError("key size must be 16, 24 or 32 bytes")
    return bytes(key)
