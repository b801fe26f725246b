"""The command `python -m bench.papers`."""

from __future__ import annotations

import signal
import sys
from pathlib import Path

import click

from bench.papers import PAPERS, prepare
from bench.papers.effort import Effort
from bench.papers.result import Result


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


@click.command()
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
def main(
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
    effort = Effort(quick, jobs, runs, keep)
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


if __name__ == "__main__":
    main()
