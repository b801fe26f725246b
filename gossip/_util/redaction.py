"""Keeps a secret out of an error message if it was given in place of a name, such as a file's."""

from __future__ import annotations

import re

HIDDEN = "<hidden: looks like a secret, not a name>"


def redact(name: object) -> str:
    """Returns the name as text, or a placeholder if it has the form of a generated secret: base64,
    hexadecimal digits, a UUID or a private key. A password made of words looks like any name."""
    text = str(name)
    words = re.findall(r"[\w+/.~-]+=*", text)
    return HIDDEN if "PRIVATE KEY" in text or any(map(_looks_generated, words)) else text


def _looks_generated(word: str) -> bool:
    if not re.fullmatch(r"[\w+/-]{16,}=*", word, re.ASCII):
        return False
    if re.fullmatch("[0-9a-fA-F-]+|[0-9a-z]{20,}", word) or (len(word) > 22 and word.endswith("=")):
        return True
    # In base64, capitals often follow digits and small letters. In a path, they rarely do.
    return len(re.findall("[a-z0-9+][A-Z]|[A-Z][0-9+]|[A-Z]{2}[a-z]", word)) >= len(word) // 14 + 1
