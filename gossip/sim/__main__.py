"""The command `python -m gossip.sim`: swarm tests and scenario files."""

from __future__ import annotations

import sys
from functools import partial
from pathlib import Path

import click

from gossip.errors import GossipError
from gossip.sim import _parallel, scenario, swarm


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


@main.command("run")
@click.argument("path", type=click.Path(exists=True, path_type=Path))
@click.option("--seed", default=1)
def run_command(path: Path, seed: int) -> None:
    """Runs a scenario file and prints each node's final view."""
    try:
        click.echo(scenario.run(scenario.load(path.read_bytes()), seed))
    except GossipError as error:  # the file is wrong, or an expectation failed
        raise click.ClickException(f"{path}: {error}") from None


if __name__ == "__main__":
    main()
