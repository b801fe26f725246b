"""Runs a counter in many real workers, with a key and under a light load of calls. The app grows, a
deploy replaces a quarter of its workers, and then some workers are killed.

The run fails if a start or a stop fails, a live worker is marked as failed, a count is wrong, or a
call fails. Only the pages of killed workers may fail a call, and without a store lose their count.
One call in 1,000 may time out. The run needs an idle machine.

The workers start and stop in waves of four, and TLS handshakes take much of the time of a wave.
"""

import argparse
import re
import signal
import statistics
import sys
import time
from collections import Counter
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tests.large import checks
from tests.large.pool import Aborted, Pool, available_gigabytes
from tests.support.manual import block
from tests.support.postgres import PgBouncer, Postgres
from tests.support.waiting import stall

CRASH_SECONDS = 15
LOAD_SECONDS = 30
# A real database has its own machine. Here it must not queue behind hundreds of workers.
HIGH_PRIORITY = "nice", "-n", "-15"


class Run:
    def __init__(self, pool, options):
        self._pool, self._options = pool, options
        self._views, self._gigabytes = {}, available_gigabytes()
        self.faults = 0

    def grow(self, release=None):
        pool, options = self._pool, self._options
        with self._step(f"grow to {options.workers} workers"):
            pool.start(1, release)  # first workers that start together may each own all keys
            while (missing := options.workers - len(pool.pids)) > 0:
                pool.start(min(options.wave, missing), release)

    def deploy(self, count, release=None):
        pool, wave = self._pool, self._options.wave
        oldest = [*pool.pids][:count]
        with self._step(f"replace {len(oldest)} workers with {release or 'this version'}"):
            for first in range(0, len(oldest), wave):
                names = oldest[first : first + wave]
                pool.start(len(names), release)
                pool.stop(names)

    def kill(self):
        pool, count = self._pool, self._options.kill
        names = [*pool.pids][:: len(pool.pids) // count][:count]
        pages = {page for name in names for page in self._views[name]}
        with self._step(f"kill {count} workers", pages):
            stall(2)  # until all workers make calls
            pool.kill(names)
            stall(CRASH_SECONDS)

    @contextmanager
    def _step(self, title, pages_of_killed=()):
        print(title, flush=True)
        pool, began = self._pool, time.monotonic()
        pool.resume_calls()
        yield
        seconds, gigabytes = time.monotonic() - began, self._gigabytes - available_gigabytes()
        faults = self._wrong_counts(pages_of_killed if self._options.no_store else ())
        faults += checks.failed_calls(pool.records, pages_of_killed)
        faults += checks.false_failures(pool.records, pool.ended_at)
        print(f"  {seconds:.0f} s, {gigabytes:.1f} GB, {len(faults)} faults")
        print_times("starts", pool.records["started"])
        print_times("starts, processor time", pool.records["started"], "processor")
        print_times("calls", pool.records["returned"])
        print_times("failed calls", pool.records["call failed"])
        for fault in faults[:10]:
            print(f"  {fault}")
        self.faults += len(faults)
        pool.records.clear()

    def _wrong_counts(self, lost):
        """Repeats the check for a while, because entries move and load in the background."""
        before, deadline = self._views, time.monotonic() + LOAD_SECONDS
        while True:
            self._views = self._pool.views()
            wrong = [*checks.wrong_counts(before, self._pool.records, self._views, lost)]
            if not wrong or time.monotonic() > deadline:
                return wrong
            stall(2)


def print_times(what, records, field="seconds"):
    if seconds := [each[field] for each in records]:
        median, longest = statistics.median(seconds), max(seconds)
        print(f"  {len(seconds)} {what}: median {median:.3f} s, longest {longest:.2f} s")


def print_frequent_lines(log):
    print(f"the most frequent lines of {log}:")
    lines = log.read_text().splitlines()
    patterns = (re.sub(r"(web-[\w-]+(, )?)+|\d[\d.]*", "_", line)[:200] for line in lines)
    for pattern, times in Counter(patterns).most_common(10):
        print(f"{times:7} {pattern}")


def parse_options():
    parser = argparse.ArgumentParser("python -m tests.large", description=__doc__)
    add = parser.add_argument
    add("--workers", type=int, default=264)
    add("--wave", type=int, default=4, help="how many workers start or stop together")
    add("--kill", type=int, default=8, help="how many workers get SIGKILL")
    add("--rate", type=float, default=50, help="the calls per second of all workers together")
    add("--no-store", action="store_true", help="do without PostgreSQL and PgBouncer")
    add("--release", help="upgrade all workers from this commit, kill halfway, and roll back")
    add("--folder", type=Path, default=Path("build/large"), help="for the workers' log")
    options = parser.parse_args()
    if options.wave < 1 or not 0 < options.kill < options.workers:
        parser.error("--wave must be positive, and --kill between 0 and --workers")
    return options


def play(run, options):
    run.grow(options.release)
    if options.release is None:
        run.deploy(options.workers // 4)
        run.kill()
    else:
        run.deploy(options.workers // 2)
        run.kill()
        run.deploy(options.workers - options.workers // 2)
        run.deploy(options.workers, options.release)


def main():
    options, store = parse_options(), ""
    options.folder.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers end, too
    with ExitStack() as stack:
        if not options.no_store:
            server = stack.enter_context(Postgres(prefix=HIGH_PRIORITY))
            settings = block("docs/store.md", "max_client_conn")
            pooler = stack.enter_context(PgBouncer(server, settings, HIGH_PRIORITY))
            store = pooler.url_of("postgres")
        run = Run(stack.enter_context(closing(Pool(options.folder, store, options.rate))), options)
        stack.callback(print_frequent_lines, options.folder / "log")
        try:
            play(run, options)
        except Aborted as error:
            return f"FAILED: {error}"
    return f"FAILED: {run.faults} faults" if run.faults else 0


if __name__ == "__main__":
    sys.exit(main())
