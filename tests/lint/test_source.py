"""The source keeps its own rules (ARCHITECTURE.md, CONTRIBUTING.md): one test a rule."""

from __future__ import annotations

import gc
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path

import pytest

from . import cython_rules, layers, rules
from .source_tree import (
    CYTHON,
    FILES,
    ORDER,
    PYTHON,
    assert_none,
    code_files,
    package,
)

CORE = {
    path.removeprefix("gossip/core/"): text
    for path, text in CYTHON.items()
    if path.startswith("gossip/core/")
}


RELEASE = re.compile(r"(?<![\d.])0\.[1-9]\d*\.\d+(?!\.?\w)|\breleases? before \d[\d.]*")
OPEN_STORED_DATA = (
    "gossip/_admin/snapshot_archive.py",
    "gossip/_runtime/storage/state_db.py",
    "gossip/catalog/persistence.py",
    "gossip/catalog/saved_statuses.py",
    "engine/fsm.go",
    "engine/log_store.go",
    "engine/tombstones.go",
)


@pytest.fixture(autouse=True, scope="module")
def _free_the_syntax() -> Iterator[None]:
    """The syntax trees are large, and have no cycles that the collector would have to find."""
    gc.disable()
    yield
    rules.nodes.cache_clear()
    gc.enable()


def test_the_tree_was_found() -> None:
    assert {"gossip/__init__.py", "gossip/_core.pyx", "setup.py", "ci/run"} <= FILES.keys()
    assert len(CORE) == len([path for path in FILES if path.startswith("gossip/core/")])


def test_lines_are_at_most_100_characters() -> None:
    assert_none(fault for item in code_files() for fault in rules.long_lines(*item))


@pytest.mark.slow
def test_nothing_is_marked_as_left_for_later() -> None:
    found = (rules.matches(rules.UNFINISHED, path, text) for path, text in code_files())
    assert_none(fault for faults in found for fault in faults)


@pytest.mark.slow
def test_only_code_that_opens_stored_data_names_a_release() -> None:
    shipped = re.compile(r"gossip/.*\.(py|pyi|pyx|pxi)|engine/\w+(?<!_test)\.go")
    paths = {*filter(shipped.fullmatch, FILES)} - {*OPEN_STORED_DATA, "gossip/_version.py"}
    assert_none(fault for path in paths for fault in rules.matches(RELEASE, path, FILES[path]))
    assert all(RELEASE.search(FILES[path]) for path in OPEN_STORED_DATA)


@pytest.mark.slow
def test_nothing_names_a_machine_or_a_registry() -> None:
    found = (rules.matches(rules.STRANGERS, path, text) for path, text in FILES.items())
    assert_none(fault for faults in found for fault in faults)


@pytest.mark.slow
def test_no_test_sleeps() -> None:
    """Except in virtual time."""
    checked = re.compile(r"tests/(?!support/waiting\.py)")
    tests = ((path, text) for path, text in PYTHON.items() if checked.match(path))
    assert_none(fault for item in tests for fault in rules.sleeps(*item))


@pytest.mark.slow
def test_every_module_imports_only_from_layers_it_may() -> None:
    assert_none(fault for item in package() for fault in layers.layer_faults(*item))


@pytest.mark.slow
def test_every_exception_to_the_layers_is_needed() -> None:
    imports = {(path, name) for path, text in package() for _, name in rules.imported(path, text)}
    used = {
        path.removeprefix("gossip/") for path, name in imports if layers.is_exception(path, name)
    }
    assert {path for paths, _ in layers.EXCEPTIONS.values() for path in paths.split()} == used


def test_the_core_imports_nothing_of_the_outside() -> None:
    with_clock = "gossip/_native/udp.pyx", "gossip/_native/calls.pyx"
    core = {
        path: text
        for path, text in CYTHON.items()
        if path.startswith("gossip/") and path not in with_clock
    }
    assert_none(fault for item in core.items() for fault in cython_rules.impure_imports(*item))


def test_the_core_is_a_table_of_contents() -> None:
    path = "gossip/_core.pyx"
    assert_none(cython_rules.contents_only(path, FILES[path]))


@pytest.mark.slow
def test_every_core_file_is_included_once_and_uses_only_files_above_it() -> None:
    assert_none(cython_rules.inclusion_faults(ORDER, CORE))
    assert_none(cython_rules.order_faults(ORDER, CORE))


def test_each_layer_of_the_core_is_one_folder_included_in_one_go() -> None:
    folders = [folder for folder, _ in groupby(ORDER, lambda name: name.split("/")[0])]
    assert len(folders) == len(set(folders)) >= 7


def test_pointers_random_numbers_and_bounds_have_one_home_each() -> None:
    assert_none(fault for item in CORE.items() for fault in cython_rules.sole_rights(*item))


def test_core_folder_holds_only_included_text() -> None:
    assert_none(
        f"{path}:1: not a .pxi"
        for path in FILES
        if path.startswith("gossip/core/") and not path.endswith(".pxi")
    )


@pytest.mark.slow
def test_every_python_file_is_used() -> None:
    scripts = tomllib.loads(FILES["pyproject.toml"])["project"]["scripts"].values()
    entries = {script.split(":")[0] for script in scripts} | run_by_ci()
    # Frameworks import these by name.
    entries |= {"gossip.contrib.django.apps", "gossip.contrib.flask"}
    entries |= {rules.module_of(path) for path in PYTHON if re.match(r"examples/\w+_shop/", path)}
    entries.add("gossip.contrib.rest_framework")
    assert_none(rules.dead_modules(PYTHON, entries))


def test_every_folder_of_tests_is_run() -> None:
    """By `pytest` without arguments, or by a stage of ci/run."""
    listed = tomllib.loads(FILES["pyproject.toml"])["tool"]["pytest"]["ini_options"]["testpaths"]
    folders = {found[1] for path in PYTHON if (found := re.match(r"(tests/\w+)/(.*/)?test_", path))}
    assert folders - {"tests/interop", "tests/kubernetes", "tests/postgres"} == set(listed)


@pytest.mark.slow
def test_what_tests_import_from_each_other_is_there() -> None:
    """Some are run only with real peers, or by hand."""
    tests = {path: text for path, text in PYTHON.items() if path.startswith(("tests/", "ci/"))}
    assert_none(rules.missing_names(tests))


@pytest.mark.slow
def test_no_test_module_is_imported() -> None:
    """Shared helpers belong in tests/support, or in a module beside the tests that use them."""
    assert_none(
        f"{path}:{line}: imports {name}; move it to a helper module"
        for path, text in PYTHON.items()
        for line, name in rules.imported(path, text)
        if name.startswith("tests.") and ".test_" in name
    )


def run_by_ci() -> set[str]:
    """Modules the gate runs as programs, by itself or in the script that builds the benchmarks."""
    scripts = "".join(
        map(FILES.get, ["ci/run", "ci/scheduled.sh", "ci/by_hand.sh", "bench/peers/build.sh"])
    )
    scripts += "".join(FILES[path] for path in FILES if path.startswith("ci/cluster/scenarios/"))
    scripts = scripts.replace("$here", " ci/cluster")
    paths = re.findall(r"([\w/]+\.py)\b", scripts)
    modules = re.findall(r"(?:-m|program \S+) ([\w.]+)", scripts)
    return {rules.module_of(path) for path in paths} | set(modules)


def test_every_extension_has_a_typed_face() -> None:
    published = [Path(path) for path in FILES if path.startswith("gossip/")]
    extensions = {path.stem for path in published if path.suffix == ".pyx"}
    assert extensions == {path.stem for path in published if path.suffix == ".pyi"}
    assert "_core" in extensions


def test_the_package_names_the_version_of_its_project() -> None:
    version = tomllib.loads(FILES["pyproject.toml"])["project"]["version"]
    assert f'_VERSION = "{version}"' in FILES["gossip/_version.py"]


def test_the_changelog_has_a_section_for_this_version() -> None:
    version = tomllib.loads(FILES["pyproject.toml"])["project"]["version"].partition(".dev")[0]
    assert re.search(rf"^## {re.escape(version)}\b", FILES["CHANGELOG.md"], re.M)


@pytest.mark.slow
def test_the_changelog_says_nothing_twice() -> None:
    """Merges can bring a line back that was moved."""
    told = Counter(line for line in FILES["CHANGELOG.md"].splitlines() if line.startswith("* "))
    assert [line for line, times in told.items() if times > 1] == []
