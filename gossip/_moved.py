"""Keeps the former paths of modules importable, because pickles record the module of a class."""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
    "gossip._app.function": "gossip._app.functions.function",
    "gossip._app.functions.tracing": "gossip._app.execution.tracing",
    "gossip._app.limit": "gossip._app.rate_limit.limit",
    "gossip._app.tracing": "gossip._app.execution.tracing",
    "gossip.catalog.kinds": "gossip.catalog.check_types",
    "gossip.desk.reports": "gossip._admin.reports",
    "gossip.mesh.member": "gossip.mesh.native",
    "gossip.rpc.files": "gossip.rpc.auth_key",
}
"""Maps the former path of each module that defined public names to its current path."""

REMOVED_PACKAGES = ("gossip.desk",)


class MovedModuleFinder:
    """The last entry of `sys.meta_path`, so it sees only imports that would fail otherwise."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        if name not in MOVED and name not in REMOVED_PACKAGES:
            return None
        return ModuleSpec(name, self, is_package=name in REMOVED_PACKAGES)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ in MOVED:
            sys.modules[module.__name__] = import_module(MOVED[module.__name__])


sys.meta_path.append(MovedModuleFinder())
