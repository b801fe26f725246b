"""The comparison fails for what is worse, and not for noise or for an intended difference."""

import random
import subprocess
import sys
from fnmatch import filter as matching
from pathlib import Path

import pytest

import gossip
from tests.compare import verdict
from tests.compare.programs.index import TROUBLES
from tests.compare.verdict import OrderedDifference, Row

ROOT = Path(__file__).parents[2]
SITE = Path(gossip.__file__).parents[1]


class FakeBuild:
    def __init__(self, failed_gets):
        self.failed_gets = failed_gets

    def play(self, troubles, seeds):
        runs = [{"failed gets": self.failed_gets(seed)} for seed in seeds]
        return dict.fromkeys(troubles, runs)


def compare(release, checkout, ordered=()):
    [row] = verdict.compare(FakeBuild(release), FakeBuild(checkout), ["app: deploy"], 1, ordered)
    return row.is_worse, len(row.release)


@pytest.mark.parametrize(
    ("checkout", "is_worse", "seeds"),
    [
        pytest.param(lambda seed: 0, False, 1, id="better"),
        pytest.param(lambda seed: 14, False, 1, id="within the noise"),
        pytest.param(lambda seed: 15, True, 6, id="beyond the noise"),
        pytest.param(lambda seed: 20 if seed == 1 else 10, False, 6, id="one unlucky seed"),
        pytest.param(lambda seed: 900 if seed == 1 else 10, False, 18, id="one outlier"),
        pytest.param(lambda seed: 40 if seed % 2 else 10, True, 18, id="every other seed"),
    ],
)
def test_a_row_gets_more_seeds_until_it_is_clear(checkout, is_worse, seeds):
    assert compare(lambda seed: 10, checkout) == (is_worse, seeds)


def test_builds_that_differ_only_by_chance_pass():
    chance = random.Random(1)

    def failed_gets():
        return [chance.expovariate(1 / 30) for _ in range(19)].__getitem__

    assert sum(compare(failed_gets(), failed_gets())[0] for _ in range(200)) <= 2


@pytest.mark.parametrize(
    ("trouble", "measure", "value", "reason"),
    [
        ("app: deploy", "failed gets", 30, "why"),
        ("app: deploy", "failed gets", 31, None),
        ("app: deploy", "failed reads", 30, None),
        ("stored app: deploy", "failed gets", 30, None),
    ],
)
def test_an_intended_difference_covers_its_rows_up_to_its_bound(trouble, measure, value, reason):
    ordered = [OrderedDifference(["app: *"], ["failed gets"], 30, "why")]
    assert verdict.reason_for(Row(trouble, measure, [0], [value]), ordered) == reason


def test_each_intended_difference_names_troubles_and_measures_that_exist():
    for difference in verdict.ordered_differences() + verdict.ordered_differences(verdict.AGED):
        assert all(matching(TROUBLES, pattern) for pattern in difference.troubles), difference
        assert {*difference.measures} <= verdict.NOISE.keys(), difference


@pytest.mark.slow
def test_the_command_fails_for_a_build_that_is_slow_to_notice_a_partition(tmp_path, monkeypatch):
    package = tmp_path / "slow/gossip"
    package.mkdir(parents=True)
    for path in (SITE / "gossip").iterdir():
        if path.name not in ("__init__.py", "__pycache__"):
            (package / path.name).symlink_to(path)
    (package / "__init__.py").write_text(
        (SITE / "gossip/__init__.py").read_text()
        + "import functools, gossip.sim.pool as pool\n"
        + "pool.lan = functools.partial(pool.lan, silence_timeout_ns=0)\n"
    )
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.delenv("PYTHONSAFEPATH")  # the command is run from the checkout

    def run(checkout):
        command = sys.executable, "-m", "tests.compare", SITE, checkout
        trouble = "--only", "pool: partition of 10 s, 1 of 3"
        return subprocess.run([*command, *trouble], cwd=ROOT, capture_output=True, text=True)

    worse, same = run(package.parent), run(SITE)
    assert (worse.returncode, same.returncode) == (1, 0), worse.stderr + same.stderr
    assert "unusable members in use" in worse.stdout.partition("WORSE")[2]
    assert "--only 'pool: partition of 10 s, 1 of 3'" in worse.stdout
    assert len([*tmp_path.glob("gossip-core/compare/*/*.json")]) == 6  # only the release's runs
