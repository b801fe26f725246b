"""Modules from source text, for tests that depend on where a name is defined."""

import sys
from types import ModuleType


def module(monkeypatch, name, source):
    monkeypatch.setitem(sys.modules, name, made := ModuleType(name))
    exec(source, vars(made))
    return made
