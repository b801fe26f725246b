"""Takes the picture of `gossip demo` in docs/install.md: `python -m ci.docs.demo_picture`."""

from __future__ import annotations

import re
from html import escape
from pathlib import Path

from rich.console import Console
from rich.terminal_theme import MONOKAI
from rich.text import Text

from tests.support.demo_process import on_terminal

PICTURE = Path(__file__).parents[2] / "docs/pictures/demo.svg"
CELL, ROW, MARGIN = 8, 18, 16
"""Pixels."""


def last_frame(written: str) -> list[Text]:
    """The table as it stays on the terminal, without the advice below it."""
    frame = written.rpartition("\x1b[2K")[2].partition("A member of your own")[0]
    frame = re.sub(r"\x1b\[\?\d+[hl]|\r", "", frame)
    return list(Text.from_ansi(frame.strip("\n")).split())


def picture(lines: list[Text]) -> str:
    """Each word has its own place, so that columns are straight in any font."""
    console, words = Console(), []
    for row, line in enumerate(lines, 1):
        for word in re.finditer(r"\S+", line.plain):
            style = line.get_style_at_offset(console, word.start())
            colour = style.color.get_truecolor(MONOKAI) if style.color else MONOKAI.foreground_color
            place = f'x="{MARGIN + CELL * word.start()}" y="{MARGIN // 2 + ROW * row}"'
            look = ' font-weight="bold"' * bool(style.bold) + ' opacity=".7"' * bool(style.dim)
            words.append(f'<text {place} fill="{colour.hex}"{look}>{escape(word[0])}</text>\n')
    width, height = 2 * MARGIN + CELL * max(map(len, lines)), 2 * MARGIN + ROW * len(lines)
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" '
        'font-family="monospace" font-size="13">\n'
        f'<rect width="100%" height="100%" rx="6" fill="#1e1e1e"/>\n{"".join(words)}</svg>\n'
    )


if __name__ == "__main__":
    run = on_terminal(rows=50)
    assert run.code == 0, run.out
    PICTURE.write_text(picture(last_frame(run.out)), encoding="utf-8")
