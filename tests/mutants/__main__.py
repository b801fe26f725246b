"""Runs a seeded sample of mutants: `ci/run long_mutants`, or `python -m tests.mutants --help`.

A first run records which tests run each line. A mutant then gets only those tests, the most likely
to catch it first, until one fails or its time is used up. So the share that is caught is a lower
bound: give a survivor more time with `--reuse --only N --seconds 600`. A test that fails or hangs
counts only if it passes without the mutant; a test in real time must also fail twice. The mutants
are written into copies of the package, in build/mutants.

The run ends with the survivors and the share that was caught. That share is no gate unless you give
`--goal`: the sample changes with the source, so equally good tests get different shares.
"""

import argparse
import os
import queue
import re
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import gossip
from tests.mutants.sample import draw
from tests.mutants.selection import Record
from tests.support.manual import ROOT
from tests.support.processes import running

WORK = ROOT / "build/mutants"
FOLDERS = ["_app", "_link", "_store", "contrib"]
TESTS = [
    *(f"tests/{it}" for it in ("app", "link", "topics", "contrib", "store", "virtual")),
    "tests/cli/test_app.py",
    "tests/cli/test_store.py",
    # Without PostgreSQL these fail, and are not used.
    *(f"tests/postgres/test_{it}.py" for it in ("engine", "faults", "stalls", "copies")),
    "tests/runtime/test_requests.py",
]
PYTEST = sys.executable, "-P", "-m", "pytest", "--slow", "-p", "no:cacheprovider"
MEMORY = "prlimit", f"--data={4 << 30}"  # a mutant may allocate in an endless loop
HANG_SECONDS = 15
FIRST_SECONDS = 2  # of tests that run before the files of the others are imported
VIRTUAL = re.compile(r"[\[-]seed\d+[\]-]")  # in the ID of a test that runs in virtual time


def parse():
    parser = argparse.ArgumentParser(prog="python -m tests.mutants", description=__doc__)
    add = parser.add_argument
    add("--seed", type=int, default=1)
    add("--count", type=int, default=150)
    add("--goal", type=float, default=0, help="fail if a lower percentage is caught")
    add("--seconds", type=float, default=60, help="of recorded test time for each mutant")
    add("--jobs", type=int, default=os.cpu_count())
    add("--only", type=int, nargs="+", metavar="N", help="run only these mutants of the sample")
    add("--reuse", action="store_true", help="use the copies and the record of the last run")
    add("--folders", nargs="+", default=FOLDERS, help="of the package, to mutate")
    add("--tests", nargs="+", default=TESTS)
    return parser.parse_args()


def environment(site, **more):
    """The copy comes before the checkout, which has `tests`."""
    path = os.pathsep.join([str(site), str(ROOT)])
    return os.environ | {"PYTHONPATH": path, "CI": "1"} | more  # CI seeds Hypothesis


def record(site, options):
    shutil.rmtree(WORK, ignore_errors=True)
    shutil.copytree(Path(gossip.__file__).parent, site / "gossip")
    (WORK / "record").mkdir()
    variables = environment(
        site, MUTANTS_RECORD=str(WORK / "record"), MUTANTS_PACKAGE=f"{site}/gossip/*"
    )
    processes = str(2 * options.jobs if options.jobs > 1 else 0)
    command = *PYTEST, "-p", "tests.mutants.recorder", "-n", processes, "--tb=no", *options.tests
    # A test that is too slow when it is traced fails here, and is not used.
    if subprocess.run(command, cwd=ROOT, env=variables).returncode not in (0, 1):
        sys.exit("the tests cannot be recorded")


def failure(site, tests, recorded):
    """Runs the tests, and returns the first that fails or hangs; empty if all pass."""
    (site / "tests.txt").write_text("\n".join(tests))
    seconds = [recorded.seconds[test] for test in tests]
    hang = f"faulthandler_timeout={HANG_SECONDS + 2 * max(seconds)}"
    options = "-n", "0", "-xv", "--tb=no", "-o", hang, "-o", "faulthandler_exit_on_timeout=true"
    command = *MEMORY, *PYTEST, *options, f"@{site}/tests.txt"
    variables = environment(site, PYTHONDONTWRITEBYTECODE="1")
    log = site / "pytest.log"
    given = {"cwd": ROOT, "env": variables, "start_new_session": True, "stderr": subprocess.STDOUT}
    with (
        log.open("w") as file,
        running(*command, stdout=file, **given) as run,
        suppress(subprocess.TimeoutExpired),
    ):
        run.wait(3 * HANG_SECONDS + 3 * sum(seconds))
    output = log.read_text(errors="replace")
    if run.returncode == 0:
        assert f"gossip: {site}/gossip\n" in output, "the tests have not imported the copy"
        return ""
    # The test that began last. If none began, the mutant breaks an import.
    return max(tests, key=lambda test: output.rfind(f"\n{test} "))


@contextmanager
def planted(mutant, site):
    file = site / "gossip" / mutant.path
    file.write_text(mutant.source)
    try:
        yield
    finally:
        shutil.copy2(WORK / "original/gossip" / mutant.path, file)


def verdict(mutant, site, recorded, seconds):
    covering = recorded.covering(mutant)
    if not covering:
        return "SURVIVED: no test runs it"
    tests = recorded.within(covering, seconds)
    first = recorded.within(tests, FIRST_SECONDS)
    for batch in first, [test for test in tests if test not in first]:
        with planted(mutant, site):
            failed = batch and failure(site, batch, recorded)
            if not failed:
                continue
            if not VIRTUAL.search(failed) and not failure(site, [failed], recorded):
                return f"UNKNOWN: {failed} has failed only once"
        if failure(site, [failed], recorded):
            return f"UNKNOWN: {failed} fails without the mutant, too"
        return f"caught by {failed}"
    return f"SURVIVED {len(tests)} of the {len(covering)} tests that run it"


def main():
    options, original = parse(), WORK / "original"
    if not options.reuse:
        record(original, options)
    recorded = Record(WORK / "record", original / "gossip")
    mutants = draw(original / "gossip", options.folders, options.count, options.seed)
    if not mutants or not recorded.seconds:
        sys.exit("these folders have no mutant" if not mutants else "no test has passed")
    numbers = options.only or range(1, len(mutants) + 1)
    sites = queue.Queue()
    for job in range(options.jobs):
        sites.put(shutil.copytree(original, WORK / f"job{job}", dirs_exist_ok=True))

    def try_mutant(number):
        mutant, site = mutants[number - 1], sites.get()
        try:
            text = verdict(mutant, site, recorded, options.seconds)
        finally:
            sites.put(site)
        report = f"{number:3} gossip/{mutant.path}:{mutant.line} {text}\n      {mutant.change}"
        print(report, flush=True)
        return text, report

    with ThreadPoolExecutor(options.jobs) as threads:
        results = [*threads.map(try_mutant, numbers)]
    for title, start in ("Without a verdict", "UNKNOWN"), ("Survivors", "SURVIVED"):
        if reports := [report for text, report in results if text.startswith(start)]:
            print(f"\n{title}:", *reports, sep="\n")
    caught = sum(text.startswith("caught") for text, _ in results)
    share = 100 * caught / len(numbers)
    print(f"{caught} of {len(numbers)} mutants were caught ({share:.0f} %), seed {options.seed}")
    return int(share < options.goal)


if __name__ == "__main__":
    sys.exit(main())
