"""Checks that each extension's C is valid for musl and for macOS, with the headers of zig.

Build the package first: this reads the C files that Cython has written.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
import sysconfig
from importlib.metadata import version
from pathlib import Path

import ziglang

ROOT = Path(__file__).resolve().parents[1]
ZIG = Path(ziglang.__file__).parent
PYTHON_HEADERS = ROOT / "build/python-headers"
HEADERS = {
    "x86_64-linux-musl": ["x86_64-linux-musl", "generic-musl", "x86-linux-any", "any-linux-any"],
    "arm64-apple-macos13": ["any-darwin-any"],
}


def copy_python_headers() -> None:
    """Debian's pyconfig.h only selects another file by the target, and rejects macOS."""
    folder = Path(sysconfig.get_path("include"))
    shutil.copytree(folder, PYTHON_HEADERS, dirs_exist_ok=True)
    for config in folder.parent.glob(f"*-linux-gnu/{folder.name}/pyconfig.h"):
        shutil.copy(config, PYTHON_HEADERS)


def is_valid(source: Path, target: str) -> bool:
    """Calls zig's clang directly, because `zig cc` expects an object file."""
    command = [ZIG / "zig", "clang", "-fsyntax-only", "-nostdinc", f"--target={target}"]
    command += ["-DPy_LIMITED_API=0x030B0000", "-DCYTHON_LIMITED_API=1"]
    command += ["-I", ROOT / "gossip/_native", "-I", PYTHON_HEADERS]
    command += ["-isystem", ZIG / "lib/include"]
    for folder in HEADERS[target]:
        command += ["-isystem", ZIG / "lib/libc/include" / folder]
    return subprocess.run([*command, source]).returncode == 0


def main() -> None:
    copy_python_headers()
    translated = ROOT / "build" / f"cython-{version('cython')}"
    names = sorted(path.stem for path in ROOT.glob("gossip/**/*.pyx"))
    invalid = [
        f"{name} for {target}"
        for target in HEADERS
        for name in names
        if not is_valid(translated / f"{name}.c", target)
    ]
    if invalid:
        sys.exit(f"does not compile: {', '.join(invalid)}")
    print(f"{len(names)} extensions are valid for {' and '.join(HEADERS)}")


if __name__ == "__main__":
    main()
