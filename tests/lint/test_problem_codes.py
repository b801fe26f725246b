"""A code that is missing from `problem_codes` would reach neither `doctor` nor an alert."""

import ast
import re

import pytest

import gossip
from gossip._admin import doctor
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


def test_the_manual_explains_each_code_of_doctor():
    cells = re.findall(r"^\|([^|]*)\|", (ROOT / "docs/troubleshooting.md").read_text(), re.M)
    explained = set(re.findall(r"`([a-z-]+)`", "".join(cells)))
    codes = {*problem_codes.CODES, *doctor.CODES}
    assert codes - explained == {"tcp", "udp", "clients", "over"}  # `doctor` renames these


def test_each_code_of_a_problem_that_is_made_has_a_row():
    source = "".join(path.read_text() for path in (ROOT / "gossip").rglob("*.py"))
    made = set(re.findall(r'\bProblem\(\s*[\w.()]+,\s*"([a-z-]+)"', source))
    assert len(made) > 12
    assert made <= set(problem_codes.CODES)


SENTENCES = {"text", "detail", "error"}
"""The attributes in which problems, findings, facts and workers have their sentences."""

PARSERS = {"startswith", "endswith", "split", "partition", "rpartition", "find", "index"}
PARSERS |= {"removeprefix", "removesuffix", "search", "match", "fullmatch", "findall", "sub"}


def parsed_sentences(source):
    """Yields the line of each expression that looks into a sentence."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Call(ast.Attribute(value, method), arguments) if method in PARSERS:
                read = [value, *arguments]
            case ast.Compare(_, [ast.In() | ast.NotIn()], read):
                pass
            case _:
                continue
        if any(isinstance(each, ast.Attribute) and each.attr in SENTENCES for each in read):
            yield node.lineno


@pytest.mark.parametrize(
    "source", ["problem.text.split()", "'full' in problem.text", "PATTERN.sub('', fact.detail)"]
)
def test_the_lint_finds_code_that_parses_a_sentence(source):
    assert [*parsed_sentences(source)] == [1]


def test_no_code_parses_the_sentence_of_a_problem():
    folders = "_admin", "_runtime", "cli/app", "cli/doctor", "contrib", "rpc"
    paths = (path for each in folders for path in (ROOT / "gossip" / each).rglob("*.py"))
    parsing = [path.name for path in paths for _ in parsed_sentences(path.read_text())]
    assert parsing == []
