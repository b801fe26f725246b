"""`gossip demo`: runs a real cluster. This module handles options, signals and the exit code.

The steps are in `scenario`, the output in `view` and `live`.
"""

from __future__ import annotations

import asyncio
import logging

import click
from rich.console import Console

from gossip.cli._signals import on_signal
from gossip.cli.demo.live import LiveTable
from gossip.cli.demo.record import Record
from gossip.cli.demo.scenario import Scenario
from gossip.cli.demo.view import JsonLines, Lines

REFRESH_SECONDS = 0.05
STEP_SECONDS_MIN = 1.0


@click.command("demo")
@click.option("--nodes", type=click.IntRange(3, 100), default=10, show_default=True)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def command(nodes: int, as_json: bool) -> None:
    """Run a real cluster on 127.0.0.1: watch nodes join, call each other, fail and leave.

    It ends by itself within 30 seconds. The exit code is 1 if a step failed.
    """
    # Member events are displayed already, and a log line would break the live table.
    logging.getLogger("gossip").addHandler(logging.NullHandler())
    raise click.exceptions.Exit(asyncio.run(run_demo(nodes, as_json)))


async def run_demo(nodes: int, as_json: bool) -> int:
    """Runs and displays the demo, and returns the exit code. Closes all sockets."""
    main = asyncio.current_task()
    assert main is not None
    broken: list[OSError] = []
    signals: list[int] = []

    def stop(number: int) -> None:
        signals.append(number)
        main.cancel()

    def show(record: Record) -> None:
        # Also called from the event reader tasks, where a broken pipe must cancel the whole demo.
        try:
            view.show(record)
        except OSError as error:
            broken.append(error)
            main.cancel()

    on_signal(stop)
    console = Console(highlight=False)
    live = console.is_terminal and not console.is_dumb_terminal and not as_json
    scenario = Scenario(nodes, show, step_min=STEP_SECONDS_MIN if live else 0.0)
    view: Lines | LiveTable = JsonLines() if as_json else Lines()
    if live:
        view = LiveTable(scenario, console)
    with view:
        drawing = asyncio.create_task(draw(view))
        try:
            return 0 if await scenario.run() else 1
        except asyncio.CancelledError:
            if broken:
                raise broken[0] from None
            scenario.interrupted()
            return 128 + signals[0]
        finally:
            drawing.cancel()
            await scenario.close()


async def draw(view: Lines | LiveTable) -> None:
    while True:
        view.refresh()
        await asyncio.sleep(REFRESH_SECONDS)
