"""The non-interactive views of `gossip demo`: plain text lines or JSON lines."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Self

import click

from gossip.cli.demo.record import Fact, Kind, Record

KEY_WIDTH = 8
RESULT_LABELS = {Kind.DONE: "ok", Kind.FAILED: "FAILED", Kind.INTERRUPTED: "stopped"}


PROGRAM = """\
import gossip.blocking
with gossip.blocking.Node("web-1", handle_signals=True) as node:
    for event in node.events(): print(event)
"""
GUIDE = "docs/guide.md"


class Lines:
    """Prints plain ASCII lines as the records arrive. Like every view, it is used in a `with`
    block, and `refresh` is called between records."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        pass

    def show(self, record: Record) -> None:
        for line in record_to_lines(record):
            click.echo(line)

    def refresh(self) -> None:
        pass


class JsonLines(Lines):
    """Prints each record as one line of JSON."""

    def show(self, record: Record) -> None:
        click.echo(json.dumps(record_to_json(record)))


def record_to_json(record: Record) -> dict[str, Fact]:
    """Returns a record's JSON form: the common fields, then its facts."""
    step: dict[str, Fact] = {"step": record.step} if record.step else {}
    return {
        "event": str(record.kind),
        "time": round(record.time, 4),
        **step,
        "seconds": round(record.seconds, 4),
        "text": record.text,
        **record.facts,
    }


def record_to_lines(record: Record) -> list[str]:
    """Formats a record as text. A step is printed when it ends, after its notes."""
    match record.kind:
        case Kind.BEGAN:
            return [f"gossip demo: {record.text}", *timers(record.facts), ""]
        case Kind.STEP_BEGAN:
            return []
        case Kind.NOTED:
            return [f"{'':{KEY_WIDTH}}  {record.seconds:+7.2f} s  {record.text}"]
        case Kind.STEP_DONE | Kind.STEP_FAILED:
            return [f"{record.step:{KEY_WIDTH}}  {record.seconds:7.2f} s  {record.text}"]
    word = RESULT_LABELS[record.kind]
    last = f"{word:{KEY_WIDTH}}  {record.time:7.2f} s  {record.text}"
    return ["", last, *next_steps(record)]


def next_steps(record: Record) -> list[str]:
    """Returns the suggested next steps after a successful demo."""
    if record.kind is not Kind.DONE:
        return []
    return ["", "A member of your own:", "", *PROGRAM.splitlines(), "", f"How to go on: {GUIDE}"]


def timers(facts: Mapping[str, Fact]) -> list[str]:
    """Explains the protocol's default timers in two lines, from the facts of the first record."""
    low, high = facts["suspicion_min"], facts["suspicion_max"]
    seconds = f"{low:.3g} to {high:.3g}" if facts["confirmations"] else f"{low:.3g}"
    return [
        f"Each node pings another every {facts['probe_interval']:g} s, and passes news on to "
        f"{facts['gossip_nodes']} every {facts['gossip_interval']:g} s.",
        f"A crash is noticed at once; a node that is only silent gets {seconds} s.",
    ]
