"""How `ci/run soak` divides its time, and that it forgets no failure."""

import re

import pytest

from ci.soak import TESTS, Row, passes, soak

from .source_tree import FILES

ROWS = [Row("quick", 1, "1 {first} {seeds}"), Row("slow", 3, "10 {first} {seeds}")]


def play(seconds, folder, fails=lambda cost, first: False):
    """Returns the outcome, and the batches: the seconds of a seed, the first seed, the seeds."""
    batches = []

    def run(command):
        batches.append(tuple(map(int, command.split())))
        return not fails(*batches[-1][:2])

    def clock():
        return sum(cost * seeds for cost, _, seeds in batches)

    return soak(ROWS, seconds, folder / "failures", run, clock), batches


def test_the_tests_share_the_time_by_weight_and_the_seeds_are_counted(tmp_path, capsys):
    passed, batches = play(4000, tmp_path)
    quick, slow = (sum(seeds for cost, _, seeds in batches if cost == it) for it in (1, 10))
    assert passed
    assert 4000 <= quick + 10 * slow <= 4020
    assert quick == pytest.approx(1000, abs=60)
    assert f"{quick + slow:,} new seeds in 2 of 2 tests" in capsys.readouterr().out


def test_each_run_draws_new_seeds(tmp_path):
    assert play(10, tmp_path) != play(10, tmp_path)


def test_a_failed_batch_fails_each_later_run_until_it_passes(tmp_path):
    passed, [failed, *others] = play(100, tmp_path, lambda cost, _: cost == 1)
    assert not passed
    assert {cost for cost, _, _ in others} == {10}
    assert not play(100, tmp_path, lambda _, first: first == failed[1])[0]
    assert play(1, tmp_path) == (True, [failed])
    assert failed not in play(1, tmp_path)[1]


def test_a_command_that_fails_shows_its_output(capsys):
    assert passes("true")
    assert not passes("expr 1000 + 234; false")
    assert "1234" in capsys.readouterr().out


def test_each_file_of_the_soak_takes_the_new_seeds():
    for path in re.findall(r"tests/\S+\.py", " ".join(row.command for row in TESTS)):
        assert re.search("story_test|FIRST_SEED", FILES[path]), path
        assert not re.search(r"sim\.test\(.*SEEDS", FILES[path]), path
