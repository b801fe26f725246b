"""Plays ordinary programs through ordinary troubles in virtual time, with a release and with the
checkout, on the same seeds. Exits with 1 if the checkout is worse.

    python -m tests.compare build/peers/released/COMMIT . --short
    python -m tests.compare build/peers/released/COMMIT . --processes --jobs 4
    python -m tests.compare build/peers/released/COMMIT . --all-rows --only 'app: deploy'
    python -m tests.compare . . --aged
"""

import argparse
import shlex
import sys
import traceback
from contextlib import closing
from fnmatch import fnmatchcase
from pathlib import Path
from statistics import fmean

from tests.compare import verdict
from tests.compare.build import Build, PlayError


def package_folder(text):
    if not Path(text, "gossip/__init__.py").exists():
        raise argparse.ArgumentTypeError(f"{text} does not contain the package gossip")
    return Path(text)


def positive(text):
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def parse_arguments():
    parser = argparse.ArgumentParser(
        "python -m tests.compare",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("release", type=package_folder, help="a folder with the built package; it is cached")
    add("checkout", type=package_folder, help="another such folder")
    add("--only", action="append", metavar="TEXT", help="troubles whose name begins so; * is any")
    add("--short", action="store_true", help="the troubles of the short form, with one seed")
    form = parser.add_mutually_exclusive_group().add_argument
    form("--processes", action="store_true", help="the troubles of real processes, once each")
    form("--aged", action="store_true", help="the second folder plays in aged pools, with one seed")
    add("--seeds", type=positive, help="seeds for each trouble; rows in doubt get more (default 3)")
    add("--jobs", type=positive, default=1, help="processes at a time (default 1)")
    add("--all-rows", action="store_true", help="also print the rows that are not worse")
    add("--list", action="store_true", help="only print the names of the troubles")
    return parser.parse_args()


def print_table(options, title, rows):
    if not rows:
        return
    troubles = max(len(row.trouble) for row in rows)
    measures = max(len(row.measure) for row in rows)
    builds = "  fresh     aged" if options.aged else "release checkout"
    print(f"\n{title}\n{'':{troubles + measures + 2}}  {builds}    noise seeds")
    for row in rows:
        figures = fmean(row.release), fmean(row.checkout), row.noise
        columns = " ".join(f"{figure:8.1f}" for figure in figures)
        print(f"{row.trouble:{troubles}}  {row.measure:{measures}} {columns} {len(row.release):5}")


def print_command(options, trouble, seeds):
    command = "python", "-m", "tests.compare", str(options.release), str(options.checkout)
    arguments = "--all-rows", "--seeds", str(seeds), "--only", trouble
    if options.processes:
        arguments += ("--processes",)
    if options.aged:
        arguments += ("--aged",)
    print(f"\nTo repeat one trouble:\n{shlex.join([*command, *arguments])}")


def report(options, rows, ordered):
    """Prints the tables, and returns the rows that are worse."""
    grown = [row for row in rows if row.excess > 0]
    reasons = {reason for row in grown if (reason := verdict.reason_for(row, ordered))}
    unexplained = [row for row in grown if not verdict.reason_for(row, ordered)]
    worse = [row for row in unexplained if row.is_worse]
    if options.all_rows:
        print_table(options, "All rows (means; less is better):", rows)
    for reason in sorted(reasons):
        covered = [row for row in grown if verdict.reason_for(row, ordered) == reason]
        print_table(options, f"Intended: {reason}", covered)
    print_table(
        options, "Higher, but possibly by chance:", [r for r in unexplained if not r.is_worse]
    )
    print_table(options, f"WORSE than {'a fresh pool' if options.aged else 'the release'}:", worse)
    if worse:
        print_command(options, worse[0].trouble, len(worse[0].release))
    return worse


def run(options, release, checkout):
    troubles = [
        name
        for name in checkout.troubles(short=options.short, processes=options.processes)
        if any(fnmatchcase(name, f"{text}*") for text in options.only or [""])
    ]
    if not troubles:
        return "no trouble has such a name; --list prints the names"
    if options.list:
        print(*troubles, sep="\n")
        return 0
    seeds = options.seeds or (1 if options.short or options.processes or options.aged else 3)
    ordered = verdict.ordered_differences(verdict.AGED if options.aged else verdict.ORDERED)
    try:
        rows = verdict.compare(release, checkout, troubles, seeds, ordered)
    except PlayError as error:
        folder, trouble, seed = error.args
        traceback.print_exception(error.__cause__)
        print_command(options, trouble, seed)
        return f"{trouble!r} raised with seed {seed}, with the package in {folder}"
    worse = report(options, rows, ordered)
    print(f"\n{len(worse)} of {len(rows)} rows are worse, in {len(troubles)} troubles")
    return 1 if worse else 0


def main():
    options = parse_arguments()
    with (
        closing(Build(options.release, options.jobs, cached=not options.aged)) as release,
        closing(Build(options.checkout, options.jobs, cached=False, aged=options.aged)) as checkout,
    ):
        return run(options, release, checkout)


if __name__ == "__main__":
    sys.exit(main())
