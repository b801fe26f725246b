"""Keeps the running release in memory, so that later imports get it even if pip has replaced it.

The library imports most modules at their first use. A worker that a master forks after an upgrade
would otherwise mix the master's modules with those of the next release.

The sources are only read. Importing them would also import other packages, such as urllib3 and
psycopg, before gevent has patched the worker, and Django's before its settings exist.
"""

from __future__ import annotations

import pkgutil
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache
from importlib import import_module
from importlib.machinery import (
    ExtensionFileLoader,
    FileFinder,
    ModuleSpec,
    PathFinder,
    SourceFileLoader,
)
from types import CodeType, ModuleType


@cache
def keep_release() -> None:
    """An extension cannot be loaded from memory, so those are imported now."""
    for spec in [*_keep_package("gossip", sys.modules["gossip"].__path__)]:
        if isinstance(spec.loader, ExtensionFileLoader):
            import_module(spec.name)


def _keep_package(name: str, folders: Iterable[str]) -> Iterator[ModuleSpec]:
    """Yields each module of a package, and of its subpackages."""
    for folder in folders:
        names = (each.name for each in pkgutil.iter_modules([folder], f"{name}."))
        specs = [spec for each in names if (spec := PathFinder.find_spec(each, [folder]))]
        for spec in specs:
            if isinstance(spec.loader, SourceFileLoader):
                spec.loader = _KeptSource(spec.name, spec.loader.path)
            yield spec
            yield from _keep_package(spec.name, spec.submodule_search_locations or ())
        if isinstance(sys.path_importer_cache.get(folder), FileFinder):  # not in a bundled program
            sys.path_importer_cache[folder] = _KeptFolder(folder, specs)


class _KeptFolder(FileFinder):
    """Finds the modules that a folder had, and no others."""

    def __init__(self, path: str, specs: list[ModuleSpec]) -> None:
        super().__init__(path)
        self._specs = {each.name: each for each in specs}

    def find_spec(self, fullname: str, target: ModuleType | None = None) -> ModuleSpec | None:
        return self._specs.get(fullname)


class _KeptSource(SourceFileLoader):
    """Uses Python's cache of bytecode for as long as the file is unchanged."""

    def __init__(self, fullname: str, path: str) -> None:
        super().__init__(fullname, path)
        self._source = self.get_data(path)

    def get_code(self, fullname: str) -> CodeType | None:
        with suppress(OSError):
            if self.get_data(self.path) == self._source:
                return super().get_code(fullname)
        return self.source_to_code(self._source, self.path)
