"""The upper layers use no private attributes. This finds the uses that ruff does not see."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

from .layers import UPPER_LAYERS, layer_of
from .rules import module_of
from .source_tree import FILES

UPPER = {
    path: text
    for path, text in FILES.items()
    if re.fullmatch(r"gossip/.*\.py", path) and layer_of(module_of(path)) in UPPER_LAYERS
}

FOREIGN = {
    "_waiters": "aiohttp",
    "_fut_waiter": "asyncio",
    "_pool": "httpx",
    "_get_logger": "python-socketio",
    "_TestState": "Django",
    "_is_isolated": "our mark on a method of Django",
    "_gossip_state": "our mark on a router of FastAPI",
}
"""The private attributes of other libraries' objects that we use."""

_BY_NAME = {"getattr", "hasattr", "setattr", "delattr", "attrgetter", "methodcaller", "vars"}


def hidden_names(text):
    """The private names that a module reaches through a string, or behind a `noqa`."""
    for line in text.splitlines():
        if re.search(r"noqa(?!:)|noqa:.*SLF", line):
            yield from re.findall(r"(?<!self)\.(_[a-zA-Z]\w*)", line) or ["a blanket noqa"]
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Call | ast.Subscript):
            head = ast.unparse(node.func if isinstance(node, ast.Call) else node.value)
            if _BY_NAME & set(re.findall(r"\w+", head)) or "__dict__" in head:
                given = node.args if isinstance(node, ast.Call) else [node.slice]
                strings = (str(each.value) for each in given if isinstance(each, ast.Constant))
                yield from re.findall(r"(?<!\w)_[a-zA-Z]\w*", " ".join(strings))


def test_no_string_and_no_noqa_hides_a_private_attribute_of_ours():
    found = {name for text in UPPER.values() for name in hidden_names(text)}
    assert found - {"_parts"} == FOREIGN.keys()


@pytest.mark.parametrize(
    "line",
    [
        'getattr(node, "_serf", None)',
        'operator.attrgetter("node._serf")',
        'vars(node)["_serf"]',
        'node.__dict__.get("_serf")',
        "node._serf  # no" + "qa: SLF001",
    ],
)
def test_a_hidden_use_is_found(line):
    assert [*hidden_names(line)] == ["_serf"]


@pytest.mark.parametrize("package", sorted({p.split("/")[1] for p in UPPER} - {"__main__.py"}))
def test_ruff_refuses_a_private_attribute(package):
    pytest.importorskip("ruff", reason="needs the extra `dev`")
    command = sys.executable, "-m", "ruff", "check", "--stdin-filename", f"gossip/{package}/new.py"
    root = Path(__file__).parents[2]
    done = subprocess.run(command, input="int._x", cwd=root, capture_output=True, text=True)
    assert "SLF001" in done.stdout
