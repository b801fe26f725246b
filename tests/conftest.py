"""Which `gossip` the tests see, said out loud. Not a place for fixtures of one folder.

The checkout holds the source package beside `tests/`, and without its extensions it cannot be
imported. So: `pytest` tests the installed package, `python -m pytest` an extension built in place.
Where the checkout has no extension it is moved behind the installed package, and a child process
of a test sees what the test sees.
"""

from __future__ import annotations

import gc
import logging
import os
import re
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import settings

ROOT = Path(__file__).resolve().parents[1]

# What nodes, agents, commands and integrations read, and the switches of the tests themselves.
VARIABLES = re.compile(
    r"(_?GOSSIP|SERF|CONSUL|FLASK|WATCHDOG)_\w+|DJANGO_SETTINGS_MODULE|(WERKZEUG_)?RUN_MAIN"
    r"|NOTIFY_SOCKET|NO_COLOR"
)
SWITCHES = re.compile(
    r"GOSSIP_((TEST|REQUIRE)_\w+|(FIRST_|SITE_)?SEED|(QUIET|SOAK)_SECONDS"
    r"|ALL_SERVERS|FLOOD|MEMBERS)"
)

# A gate must give the same answer for the same commit: in CI the examples do not change from run to
# run. Everywhere else they do, and a failure prints how to repeat it.
settings.register_profile(
    "gossip", deadline=None, print_blob=True, derandomize=bool(os.environ.get("CI"))
)
settings.load_profile("gossip")


def put_the_checkout_in_its_place() -> None:
    """Keeps the checkout's place in `sys.path` if it was built, else moves it to the end.

    The end is where `tests` itself is found: helpers are imported as `tests.support.name`.
    """
    first = [entry for entry in sys.path if Path(entry or ".").resolve() == ROOT]
    built = any((ROOT / "gossip").glob("_core*.so"))
    if not (first and built):
        sys.path[:] = [entry for entry in sys.path if entry not in first] + [str(ROOT)]


def let_children_get_signals() -> None:
    """`nohup pytest &` ignores SIGHUP and SIGINT. They still are ignored here, but not in children.

    What is ignored is inherited by the program that a child executes; what is handled is not.
    """
    for number in signal.SIGHUP, signal.SIGINT:
        if signal.getsignal(number) is signal.SIG_IGN:
            signal.signal(number, lambda *_: None)


def import_the_package_unchanged() -> None:
    """pytest would rewrite the assertions of all modules, because the package has a plug-in.

    After an installation, that costs each worker seconds. pytest has no public switch for it.
    """
    for finder in sys.meta_path:
        getattr(finder, "_must_rewrite", set()).discard("gossip")


def ignore_the_developers_variables() -> None:
    """Otherwise the tests would join a developer's own pool, and write into its store."""
    for name in list(os.environ):
        if VARIABLES.fullmatch(name) and not SWITCHES.fullmatch(name):
            del os.environ[name]


def tested_package() -> Path:
    """Where the package under test lies; raises UsageError when there is none."""
    try:
        import gossip
        import gossip._core
    except ImportError as error:
        raise pytest.UsageError(
            f"gossip cannot be imported ({error}): run `pip install '.[test]'` and then `pytest`, "
            "or `python setup.py build_ext --inplace` and then `python -m pytest`"
        ) from error
    assert gossip.__file__ is not None
    return Path(gossip.__file__).resolve().parent


# An extension built in place has no entry points.
pytest_plugins = [
    "pytester",
    "gossip.sim.plugin",
    "tests.support.coroutines",
    "tests.support.shares",
    "tests.support.parallel",
    "tests.support.selection",
    "tests.support.sockets",
]

gc.set_threshold(50_000)  # with the default, the collector takes a tenth of the time
let_children_get_signals()
put_the_checkout_in_its_place()
import_the_package_unchanged()
PACKAGE = tested_package()
os.environ["PYTHONSAFEPATH"] = "1"
os.environ["PYTHONPATH"] = str(PACKAGE.parent)
ignore_the_developers_variables()


@pytest.fixture(autouse=True)
def _loggers_as_they_were() -> Iterator[None]:
    """Programs and agents that run in a test change what is logged."""
    levels = {each: each.level for each in (logging.getLogger(), logging.getLogger("gossip"))}
    yield
    for logger, level in levels.items():
        logger.setLevel(level)


@pytest.fixture(autouse=True)
def _no_service_and_no_adapters() -> None:
    """A process remembers both, and refuses an adapter's default name beside a service."""
    if module := sys.modules.get("gossip.contrib._shared_defaults"):
        module._names.clear()
        module._service = None


def pytest_collection_finish() -> None:
    """Thousands of collected tests live to the end: no collection of garbage looks at them again.

    It takes a sixth of a second with them, and a thousand tests ask for one.
    """
    gc.collect()
    gc.freeze()


def pytest_runtest_logfinish() -> None:
    """Runs a full collection if one is due, to free the simulated worlds of earlier tests.

    A world runs young collections by itself, so Python never reaches the threshold set above.
    """
    if gc.get_count()[2] > gc.get_threshold()[2]:
        gc.collect()


def pytest_report_header() -> str:
    return f"gossip: {PACKAGE}"
