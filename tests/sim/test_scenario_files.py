"""Scenario files as people save and mistype them."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from gossip.sim import scenario
from gossip.sim.__main__ import main

SCENARIO = """# für drei
nodes = 3
serf = true
[[steps]]
at = 1
do = "send_event"
name = "übung"
[expect]
delivered = true
"""


def played(path: Path, data: bytes) -> str:
    path.write_bytes(data)
    return CliRunner().invoke(main, ["run", str(path)]).output


def test_a_scenario_file_is_played_in_the_encodings_of_editors(tmp_path: Path) -> None:
    texts = [SCENARIO, SCENARIO.replace("\n", "\r\n")]
    files = [text.encode(each) for text in texts for each in ("utf-8", "utf-8-sig")]
    outcomes = {played(tmp_path / "scenario.toml", data) for data in files}
    assert len(outcomes) == 1
    assert "agreed" in outcomes.pop()


def test_a_file_in_another_encoding_names_the_line_and_what_to_do(tmp_path: Path) -> None:
    text = played(tmp_path / "scenario.toml", SCENARIO.replace("für", "for").encode("latin-1"))
    assert "line 7 is not UTF-8; save the file as UTF-8" in text


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("[[steps]]\ndo = 'PARTITION'", "no step does 'PARTITION'; the steps are: block, broad"),
        ("[[steps]]\ndo = 'crash'\nnodes = 1", "crash has no 'nodes'; did you mean 'node'?"),
        ("[[steps]]\ndo = 'send_event'", "send_event needs 'name'"),
        ("[[steps]]\ndo = 'set_tags'", "set_tags needs 'tags'"),
        ("[settings]\nsuspicion_mul = 4", "did you mean 'suspicion_mult'?"),
        ("[network]\nspeed = 1", "network has no 'speed'; there are: delay, duplicates, loss"),
        ("[steps]\ndo = 'heal'", "each step must be a table of its own: [[steps]]"),
        ("network = 3", "network must be a table: [network]"),
        ("[[steps]]\nat = 'noon'\ndo = 'heal'", "a number of seconds, not 'noon'"),
        ("[[steps]]\ndo = 'partition'\ngroups = [0, 1]", "groups = [[0, 1], [2]]"),
    ],
)
def test_a_mistake_says_what_there_is_instead(text: str, meant: str) -> None:
    with pytest.raises(scenario.ScenarioError) as caught:
        scenario.load(f"nodes = 3\n{text}")
    assert meant in str(caught.value)
