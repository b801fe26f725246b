"""Watches processes that are no children of this one."""

from __future__ import annotations

import ctypes
import errno
import os
import sys

_PIDFD_OPEN = 434
"""The number of the system call, on every processor for which there are wheels."""


def open_process(pid: int) -> int:
    """A descriptor that becomes readable when the process ends. Raises OSError."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    if sys.platform != "linux":
        raise OSError(errno.ENOSYS, "this system does not support process file descriptors")
    # A Python that was built for old Linux, as conda-forge's, lacks the function.
    descriptor = int(ctypes.CDLL(None, use_errno=True).syscall(_PIDFD_OPEN, pid, 0))
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
