"""Checks what a wheel holds: extensions, Python, stubs, the marker, the licence, the files of the
web page; nothing else.

Usage: python ci/check_wheel.py DIST.whl. Prints each file that should not be there, or the missing
part, and exits 1.
"""

from __future__ import annotations

import re
import sys
import zipfile
from pathlib import Path, PurePosixPath

TAG = re.compile(r"-(?:cp311-abi3|cp(3\d+)-cp\1t)-(many|musl)?linux")
STABLE = ".abi3.so"
TOP = {"gossip", "gossip_command.py"}
ALLOWED = {".so", ".py", ".pyi", ".toml"}
PAGE = "gossip/servers/http/ui/"
ROOT = Path(__file__).parents[1]
EXTENSIONS = sorted(source.relative_to(ROOT) for source in ROOT.glob("gossip/**/*.pyx"))
NEEDED = (
    *(f"{source.with_suffix('')}{STABLE}" for source in EXTENSIONS),
    "gossip/_core.pyi",
    "gossip/py.typed",
    "gossip/__init__.py",
    *(f"{PAGE}{name}" for name in ("index.html", "page.css", "page.js", "icon.svg")),
    "gossip_command.py",
)


def ending(wheel_name: str) -> str:
    """How the names of the extensions must end. Free-threaded Python loads only those that name
    its version, processor and C library."""
    tag = TAG.search(wheel_name)
    if tag is None or tag[1] is None:
        return STABLE
    processor = "aarch64" if "aarch64" in wheel_name else "x86_64"
    return f".cpython-{tag[1]}t-{processor}-linux-{'musl' if tag[2] == 'musl' else 'gnu'}.so"


def faults(wheel_name: str, names: list[str]) -> list[str]:
    """What is wrong with a wheel of this name and these files, one line each."""
    found = (
        [] if TAG.search(wheel_name) else [f"neither cp311-abi3 nor free-threaded: {wheel_name}"]
    )
    end = ending(wheel_name)
    for name in names:
        path = PurePosixPath(name)
        if path.parts[0].endswith(".dist-info") or name.endswith("/"):
            continue
        if path.parts[0] not in TOP:
            found.append(f"outside the package: {name}")
        elif not (path.suffix in ALLOWED or path.name == "py.typed" or name.startswith(PAGE)):
            found.append(f"does not belong in a wheel: {name}")
        elif path.suffix == ".so" and not path.name.endswith(end):
            found.append(f"not an extension for the Python of this wheel: {name}")
    needed = [name.replace(STABLE, end) for name in NEEDED]
    return found + [f"missing: {name}" for name in needed if name not in names]


def main(path: str) -> int:
    with zipfile.ZipFile(path) as wheel:
        names = wheel.namelist()
    found = faults(PurePosixPath(path).name, names)
    print("\n".join(found) or f"{len(names)} files, all as they should be")
    return 1 if found else 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1]))
