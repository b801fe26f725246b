"""Decides which users of this machine a server admits without a key or token."""

from __future__ import annotations

import grp
import os
import pwd
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from gossip._io import limits
from gossip._io.socket_owner import can_find_owners, find_socket_owner, user_name

if TYPE_CHECKING:
    from _typeshed import HasFileno

EVERYBODY: Final = "*"
UNKNOWN: Final = "(unknown)"
"""The user of a socket that is closed or on another machine, or whose lookup has failed."""

WHY_UNKNOWN: Final = (
    "a client's user is unknown, as when it has closed its socket, is in a container with its own "
    "network, or a NAT rule with MASQUERADE lacks `! -o lo`"
)


class LocalUsers:
    """Root, this process's user, and those in `names`: users, uids, `@group`s, or `*`.

    Names are resolved when a client connects. A user may be created later, or exist only on some
    of the machines that share a list.
    """

    def __init__(self, names: Iterable[str] = ()) -> None:
        self.names = frozenset(names)
        self._refused_as: dict[int, str] = {}  # by uid; "" if it is admitted
        self._resolved_at = 0.0

    def refused(self, sock: HasFileno, uids: Iterable[int] = ()) -> str:
        """Returns "" if the other end of an accepted socket is admitted, else its user or UNKNOWN.

        uids: further users to admit.
        """
        if EVERYBODY in self.names:
            return ""
        if (owner := find_socket_owner(sock)) is None:
            return UNKNOWN if can_find_owners() else ""
        if owner.user in (0, os.geteuid()) or owner.user in uids:
            return ""
        if (now := time.monotonic()) > self._resolved_at + limits.USER_NAMES_SECONDS:
            self._refused_as, self._resolved_at = {}, now
        if owner.user not in self._refused_as:
            is_named = self._is_named(owner.user)
            self._refused_as[owner.user] = "" if is_named else user_name(owner.user)
        return self._refused_as[owner.user]

    def _is_named(self, uid: int) -> bool:
        if str(uid) in self.names:
            return True
        try:
            user = pwd.getpwuid(uid)
        except KeyError:
            return False
        if user.pw_name in self.names:
            return True
        wanted = set()
        for name in self.names:
            with suppress(KeyError):
                if name.startswith("@"):
                    wanted.add(grp.getgrnam(name[1:]).gr_gid)
        return bool(wanted and wanted.intersection(os.getgrouplist(user.pw_name, user.pw_gid)))
