"""The command `python -m gossip.sim`: swarm tests, scenario files and published experiments."""

from __future__ import annotations

import signal
import sys
from functools import partial
from pathlib import Path

import click

from gossip.errors import GossipError
from gossip.sim import _parallel, scenario, swarm
from gossip.sim.papers import PAPERS, prepare
from gossip.sim.papers.result import Result


@click.group()
def main() -> None:
    """Pools of the production core in virtual time."""


@main.command("swarm")
@click.option("--seeds", default=200, help="How many runs.")
@click.option("--first", default=1, help="The seed of the first run.")
@click.option("--seconds", default=300, help="Virtual seconds of a run.")
@click.option("--jobs", default=1, help="Processes.")
def swarm_command(seeds: int, first: int, seconds: int, jobs: int) -> None:
    """Runs random pools with random faults and all checks on. With an even seed, the nodes must
    agree at the end."""
    run = partial(swarm.run, seconds=seconds)
    try:
        reports = _parallel.parallel_map(run, range(first, first + seeds), jobs)
    except swarm.Violation as violation:
        click.echo(str(violation), err=True)
        sys.exit(1)
    if seeds == 1:
        click.echo(f"seed {first}: {reports[0].nodes} nodes, trace {reports[0].trace}")
    click.echo(swarm.summary(reports))


def interrupt_once(*_: object) -> None:
    """Ends the run on the first Ctrl-C, and ignores further ones.

    A second Ctrl-C would interrupt the cleanup, which saves finished results and stops the workers,
    and would leave the processes deadlocked.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise KeyboardInterrupt


def replace_section(page: str, name: str, result: Result) -> str:
    """Returns the page with the text between the markers for `name` replaced by the result."""
    first, begin, rest = page.partition(f"<!-- {name}: begin -->\n")
    _, end, last = rest.partition(f"<!-- {name}: end -->")
    if not end:
        raise click.ClickException(f"the page has no begin and end markers for {name}")
    pictures = "".join(f"\n![{picture}](pictures/{picture}.svg)\n" for picture in result.pictures)
    return f"{first}{begin}{result.markdown()}\n{pictures}{end}{last}"


@main.command("paper")
@click.argument("names", type=click.Choice(list(PAPERS)), nargs=-1, required=True)
@click.option("--quick", is_flag=True, help="The short form, as CI runs it.")
@click.option("--jobs", default=1, help="Processes.")
@click.option(
    "--runs",
    type=click.IntRange(min=1),
    help="Lifeguard: the maximum number of runs per cell of the grid.",
)
@click.option(
    "--keep",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Lifeguard: a file that collects finished runs; runs in it are not repeated.",
)
@click.option("--pictures", type=click.Path(path_type=Path), help="A folder for the pictures.")
@click.option(
    "--page",
    type=click.Path(exists=True, dir_okay=False, path_type=Path),
    help="A page with a marker for each experiment; the tables are written there.",
)
def paper_command(
    names: tuple[str, ...],
    quick: bool,
    jobs: int,
    runs: int | None,
    keep: Path | None,
    pictures: Path | None,
    page: Path | None,
) -> None:
    """Repeats published experiments; prints their tables beside the published ones."""
    signal.signal(signal.SIGINT, interrupt_once)
    signal.signal(signal.SIGTERM, interrupt_once)
    effort = _parallel.Effort(quick, jobs, runs, keep)
    prepare(names, effort)
    misses: list[str] = []
    for name in names:
        result = PAPERS[name](effort)
        click.echo(result.markdown() + "\n")
        misses += result.misses
        if page is not None:
            page.write_text(replace_section(page.read_text(), name, result))
        if pictures is not None:
            pictures.mkdir(parents=True, exist_ok=True)
            for picture, drawing in result.pictures.items():
                (pictures / f"{picture}.svg").write_text(drawing)
    if misses:
        click.echo("\n".join(misses), err=True)
        sys.exit(1)


@main.command("run")
@click.argument("path", type=click.Path(exists=True, path_type=Path))
@click.option("--seed", default=1)
def run_command(path: Path, seed: int) -> None:
    """Runs a scenario file and prints each node's final view."""
    try:
        click.echo(scenario.run(scenario.load(path.read_bytes()), seed))
    except GossipError as error:  # the file is wrong, or an expectation failed
        raise click.ClickException(str(error)) from None


if __name__ == "__main__":
    main()
