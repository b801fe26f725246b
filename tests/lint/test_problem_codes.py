"""A code that is missing from `problem_codes` would reach neither `doctor` nor an alert."""

import re

import gossip
from gossip._util import problem_codes
from tests.support.manual import ROOT


def test_each_recorded_code_is_listed():
    source = "".join(path.read_text() for path in (ROOT / "gossip").rglob("*.py"))
    recorded = set(re.findall(r'(?:problems\.note|note_problem)\(\s*"([a-z-]+)"', source))
    assert len(recorded) > 15
    assert recorded <= set(problem_codes.ALL)


def test_each_documented_code_is_listed():
    text = gossip.Problem.__doc__.partition("code:")[2].partition("where:")[0]
    without_explanations = re.sub(r"\(.*?\)", "", text, flags=re.DOTALL)
    documented = set(re.findall(r"`([a-z-]+)`", without_explanations))
    assert len(documented) > 25
    assert documented <= set(problem_codes.ALL)
