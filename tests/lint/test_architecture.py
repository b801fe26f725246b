"""ARCHITECTURE.md names files and layers that exist, and leaves no layer out."""

from __future__ import annotations

import re

from .source_tree import FILES, ORDER

PAGE = FILES["ARCHITECTURE.md"]
TREE = PAGE.split("## Layers")[1].split("```")[1]


def test_every_file_that_is_named_exists() -> None:
    text = PAGE + FILES["docs/internals/source.md"]
    named = set(re.findall(r"[\w/.]*\w\.(?:py|pyi|pyx|pxd|pxi)\b", text))
    assert len(named) > 30
    assert [
        name for name in sorted(named) if not any(f"/{path}".endswith(f"/{name}") for path in FILES)
    ] == []


def test_the_tree_has_every_layer_and_every_folder_in_them() -> None:
    packages = {path.split("/")[1] for path in FILES if re.match(r"gossip/\w+/", path)}
    named = set(re.findall(r"(?:^  |, | )(\w+)/", TREE, re.M))
    assert packages <= named
    modules = {path.split("/")[1] for path in FILES if re.match(r"gossip/\w+\.(py|pyx|h)$", path)}
    assert modules - set(re.findall(r"\w+\.\w+", TREE)) == {"__init__.py", "__main__.py"}
    layers = list(dict.fromkeys(name.split("/")[0] for name in ORDER))
    folders = sorted(
        {path.split("/")[2] for path in FILES if re.match(r"gossip/_runtime/\w+/", path)}
    )
    assert re.findall(r"^    (\w+)/", TREE, re.M) == layers + folders
