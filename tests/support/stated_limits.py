"""The numbers of the limits that the manual states, for the tests that try them."""

from __future__ import annotations

import re

from tests.support.manual import ROOT

_NUMBER = r"(\d[\d,]*)(?: (kB|KiB|MiB))?"
_UNITS = {None: 1, "kB": 1000, "KiB": 1 << 10, "MiB": 1 << 20}


def stated(words: str, page: str = "docs/limits.md") -> int:
    """The number that stands at `{}` in these words of the page; in bytes, if it has a unit."""
    text = " ".join((ROOT / page).read_text().split())
    before, after = map(re.escape, words.split("{}"))
    found = [*re.finditer(rf"{before}(?<![\d,]){_NUMBER}{after}", text)]
    assert len(found) == 1, f"{page} has {words!r} {len(found)} times"
    number, unit = found[0].groups()
    return int(number.replace(",", "")) * _UNITS[unit]
