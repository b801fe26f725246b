"""Plays troubles with one build of the package, in processes that import no other build."""

import hashlib
import json
import logging
import multiprocessing
import os
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

PROGRAMS = Path(__file__).with_name("programs")


class PlayError(Exception):
    """A program raised. Its arguments are the folder, the trouble and the seed."""


class Build:
    """The package `gossip` in a folder.

    Args:
        cached: keep the results in the user's cache folder. They stay valid as long as the package,
            the programs and Python are the same.
        aged: play each trouble in an aged pool; see programs/aging.py.
    """

    def __init__(self, folder, jobs, *, cached, aged=False):
        assert not (cached and aged)
        self.folder, self._aged = folder, aged
        self._cache = cache_folder(folder) if cached else None
        self._results = {}
        os.environ["PYTHONHASHSEED"] = "0"  # the order of a set would change a seeded run
        context = multiprocessing.get_context("spawn")
        self._processes = ProcessPoolExecutor(jobs, context, _import_from, [folder.resolve()])

    def close(self):
        self._processes.shutdown(cancel_futures=True)

    def troubles(self, *, short, processes):
        return self._processes.submit(_names, short, processes, self._aged).result()

    def play(self, troubles, seeds):
        """Returns, for each trouble, the measures of each seed. No run is played twice."""
        runs = [(trouble, seed) for trouble in troubles for seed in seeds]
        missing = [run for run in runs if run not in self._results and not self._load(run)]
        futures = {run: self._processes.submit(_play, *run, self._aged) for run in missing}
        for run, future in futures.items():
            try:
                self._results[run] = future.result()
            except Exception as error:
                raise PlayError(self.folder, *run) from error
            self._save(run)
        return {trouble: [self._results[trouble, seed] for seed in seeds] for trouble in troubles}

    def _load(self, run):
        is_cached = self._cache is not None and self._path(run).exists()
        if is_cached:
            self._results[run] = json.loads(self._path(run).read_text())
        return is_cached

    def _save(self, run):
        if self._cache is not None:
            part = self._cache / f"{os.getpid()}.part"  # other checkouts may read meanwhile
            part.write_text(json.dumps(self._results[run]))
            part.replace(self._path(run))

    def _path(self, run):
        trouble, seed = run
        return self._cache / f"{trouble}, seed {seed}.json"


def cache_folder(folder):
    """Is named after the release's folder, which is its commit, and the source of all that runs."""
    digest = hashlib.sha256(sys.version.encode())
    for root in folder / "gossip", PROGRAMS:
        for path in sorted([*root.rglob("*.py"), *root.rglob("*.so")]):
            digest.update(path.read_bytes())
    home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    cache = home / "gossip-core/compare" / f"{folder.resolve().name}-{digest.hexdigest()[:16]}"
    cache.mkdir(parents=True, exist_ok=True)
    return cache


# The rest runs in the child processes. The parent imports neither `gossip` nor the programs.


def _import_from(folder):
    sys.path.insert(0, str(folder))
    logging.disable()
    import gossip

    assert Path(gossip.__file__).parents[1] == folder, gossip.__file__


def _names(short, processes, aged):
    from tests.compare.programs.index import TROUBLES

    chosen = [each for each in TROUBLES.values() if each.has_processes == processes]
    if aged:
        return [each.name for each in chosen if (each.short_aged if short else each.ages)]
    return [each.name for each in chosen if each.short or not short]


def _play(trouble, seed, aged):
    from tests.compare.programs.index import TROUBLES

    play = TROUBLES[trouble].play
    return play(seed, aged=True) if aged else play(seed)
