"""Anonymous files in memory, which need no writable folder."""

from __future__ import annotations

import errno
import io
import os
import sys
from contextlib import suppress

_MFD_CLOEXEC = 1


def open_memory_file(name: str) -> io.FileIO:
    """Returns an empty file. Raises OSError, also if the system has no such files."""
    create = getattr(os, "memfd_create", _create_by_libc)
    return open(create(name), "r+b", buffering=0)


def _create_by_libc(name: str) -> int:
    """Python builds for an old glibc, such as conda-forge's, lack `os.memfd_create`."""
    create = None
    if sys.platform == "linux":
        with suppress(ImportError, AttributeError):
            import ctypes

            create = ctypes.CDLL(None, use_errno=True).memfd_create
    if create is None:
        raise OSError(errno.ENOSYS, "this system has no files in memory")
    descriptor = int(create(name.encode(), _MFD_CLOEXEC))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
