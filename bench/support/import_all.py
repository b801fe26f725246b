"""`python -m bench.support.import_all` imports every module of `bench`, and measures nothing."""

import importlib
import pkgutil

import bench

LEFT_OUT = "bench.setup", "bench.methods.__main__", "bench.peers.kinship_node"
"""The first two run when they are imported, and the third needs a peer that Cargo builds."""

if __name__ == "__main__":
    found = (each.name for each in pkgutil.walk_packages(bench.__path__, "bench."))
    names = [name for name in found if name not in LEFT_OUT]
    for name in names:
        importlib.import_module(name)
    print(f"{len(names)} modules imported")
