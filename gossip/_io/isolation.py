"""Gives tests a pool of their own, by the environment variables that nodes read."""

from __future__ import annotations

import os
import socket
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager

_MARK = "_GOSSIP_ISOLATED"  # for a whole run: "run", and the values that were set for it


def own_pool() -> dict[str, str]:
    """A new port and a new label, so that nodes stay apart if the program overrides one of them."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        bind = f"127.0.0.1:{free.getsockname()[1]} or free"
    return {"GOSSIP_BIND": bind, "GOSSIP_LABEL": f"test-{os.urandom(8).hex()}"}


def variables_of_test_run() -> dict[str, str]:
    """The variables to set for a whole run of tests; none if seeds name the pool to be tested.

    A store stays, because the new label has its own rows there. The allowed networks go, because
    they may lack the loopback address.
    """
    if os.environ.get("GOSSIP_SEEDS", "").strip():
        return {}
    try:
        own = own_pool()
    except OSError:  # without a loopback interface no node can start, but other tests can run
        return {}
    return own | {"GOSSIP_CIDRS_ALLOWED": "", _MARK: ",".join(["run", *own.values()])}


def is_isolated() -> bool:
    return _MARK in os.environ


def has_given_label() -> bool:
    """Whether the user has set a label, and not the test run that has started this process."""
    return bool(os.environ.get("GOSSIP_LABEL")) and not is_isolated()


@contextmanager
def changed_environment(variables: Mapping[str, str | None]) -> Iterator[None]:
    """Sets the variables during the block. None unsets one."""
    before = {name: os.environ.get(name) for name in variables}
    try:
        _update_environment(variables)
        yield
    finally:
        _update_environment(before)


def outside_test_run() -> AbstractContextManager[None]:
    """Hides the variables of a test run from a simulation. Its nodes meet no others anyway, and
    must behave as in production, and alike in each run of a seed."""
    kind, *values = os.environ.get(_MARK, "").split(",")
    names = [name for name in ("GOSSIP_LABEL", "GOSSIP_BIND") if os.environ.get(name) in values]
    return changed_environment(dict.fromkeys([_MARK, *names] if kind == "run" else ()))


def _update_environment(variables: Mapping[str, str | None]) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
