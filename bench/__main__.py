"""Measures gossip-core on this host.

Without arguments it measures the core, in at most a minute, and downloads nothing. If Go's
memberlist has been built (`sh bench/peers/build.sh memberlist`), its figures stand beside ours.

Other arguments go to pytest: `-k merge` selects among all benchmarks. A benchmark whose peer is
missing is skipped; --all first downloads and builds the peers that it can. On a busy machine,
`--tolerance 0.3` accepts a speed 30 percent below each gate.

Exits 1 if a figure misses its gate, and 2 or more if the measurement itself failed.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from importlib import metadata
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
FIGURES = ROOT / "build/bench/figures.json"
USAGE_ERROR = 4  # of pytest
NEEDED = "gossip-core", "pytest-benchmark", "cython", "setuptools"
PYTEST = (
    *(sys.executable, "-m", "pytest", "-qq", "--skip-missing-peers", "--benchmark-quiet"),
    *("-o", "python_files=bench_*.py", "-o", "console_output_style=classic"),
    # As a plugin, its options are known whichever paths are given.
    *("-o", "testpaths=bench", "--noconftest", "-p", "bench.conftest"),
)


def parser() -> argparse.ArgumentParser:
    made = argparse.ArgumentParser(
        "python -m bench",
        usage="%(prog)s [--all] [--json [FILE]] [--renew-counts] [arguments of pytest]",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = made.add_argument
    add("--all", action="store_true", help="run all benchmarks; takes a quarter of an hour")
    add("--json", nargs="?", const="-", metavar="FILE", help="write the figures to FILE, or stdout")
    add("--renew-counts", action="store_true", help="set the expected counts of this build")
    return made


def problem(given: argparse.Namespace) -> str:
    """Why the benchmarks cannot run; empty if they can."""
    if sys.platform != "linux":
        return "the benchmarks need Linux"
    for name in NEEDED:
        try:
            metadata.version(name)
        except metadata.PackageNotFoundError:
            return f"{name} is not installed: run pip install '.[bench]'"
    for program in ["cc", "valgrind", "strace"] if given.renew_counts else ["cc"]:
        if not shutil.which(program):
            return f"{program} is needed, and is not on the path"
    if given.json not in (None, "-"):
        file = Path(given.json)
        if file.suffix != ".json":  # it may be a path that was meant for pytest
            return f"--json takes the name of a .json file, not {file}"
        if file.is_dir() or not os.access(file.parent, os.W_OK):
            return f"{file} is a folder, or its folder is missing or read-only"
    return ""


def selection(given: argparse.Namespace) -> list[str]:
    if given.renew_counts:
        return ["--renew-counts", "bench/gates/bench_counts.py"]
    return [] if given.all else ["--summary"]


def main() -> int:
    commands = parser()
    given, others = commands.parse_known_args()
    if text := problem(given):
        commands.exit(2, f"{commands.prog}: {text}\n")
    output = sys.stderr if given.json == "-" else sys.stdout

    def run(*command: str) -> int:
        variables = os.environ | {"PYTHON": sys.executable}
        return subprocess.run(command, cwd=ROOT, env=variables, stdout=output).returncode

    FIGURES.unlink(missing_ok=True)
    print("building the benchmarks", file=output, flush=True)
    if run("sh", "bench/peers/build.sh", "--available" if given.all else "local") != 0:
        return 2
    code = run(*PYTEST, *selection(given), *others)
    if code == USAGE_ERROR:
        print(f"see {commands.prog} --help", file=sys.stderr)
    if given.json == "-" and FIGURES.exists():
        sys.stdout.write(FIGURES.read_text())
    elif given.json and FIGURES.exists():
        Path(given.json).write_text(FIGURES.read_text())
    return code


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        print("interrupted", file=sys.stderr)
        sys.exit(130)
