"""Signs certificates for services with keys that change, so that no change cuts anybody off."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from math import inf
from typing import TYPE_CHECKING

from gossip._tls.names import name_problem
from gossip.errors import ArgumentError, StateError
from gossip.keys import looks_chosen

if TYPE_CHECKING:
    from cryptography import x509

    from gossip._tls.authority import Authority, Leaf

SPREADING = 5.0
"""Seconds that programs have to learn the root of a new key, before it signs."""

LINGERING = 15.0
"""Seconds for which a removed key still counts: others must get new certificates first."""

RENEWAL = 8 * 3600
"""Seconds after which certificates are replaced: a third of their lifetime."""

NO_KEY = (
    "this pool has no key, so services cannot prove their names: start its members with "
    "--key-file (see `gossip keygen`)"
)
WEAK_KEY = (
    "the key looks like words, and a certificate would let anybody test guesses: replace it with "
    "a key from `gossip keygen`, or give the agents --service-key-file"
)


class Signer:
    """The roots of a datacentre, and certificates for its services.

    Keys tell nobody when they change, so call `look` about twice a second.

    Attributes:
        edition: rises when all certificates must be replaced: every 8 hours, and when another key
            signs.
        version: rises when the roots change.
    """

    def __init__(
        self,
        keys: Callable[[], Sequence[bytes]],
        datacenter: str,
        node: str = "",
        *,
        clock: Callable[[], float] = time.time,
        timer: Callable[[], float] = time.monotonic,
    ) -> None:
        """keys: gives the present ones; the first signs, and all count. node: who signs."""
        self._keys, self._datacenter, self._node = keys, datacenter, node
        self._clock, self._timer = clock, timer
        self._came = dict.fromkeys(keys(), -inf)
        self._went: dict[bytes, float] = {}
        self._authorities: dict[bytes, Authority] = {}
        self._signing: bytes | None = None
        self._renewed = clock()
        self.edition = self.version = 0
        self.look()

    def look(self) -> None:
        """Takes note of the keys and of the time."""
        before = self._signing, set(self._came)
        signing, now = self._choose(self._keys()), self._clock()
        self.version += before != (signing, set(self._came))
        if signing != self._signing or abs(now - self._renewed) >= RENEWAL:  # clocks are set back
            self._signing, self._renewed = signing, now
            self.edition += 1

    def _choose(self, keys: Sequence[bytes]) -> bytes | None:
        """The key that signs now."""
        now = self._timer()
        for key in keys:
            self._came.setdefault(key, now)
            self._went.pop(key, None)
        for key in self._came.keys() - keys:
            if now - self._went.setdefault(key, now) >= LINGERING:
                del self._came[key], self._went[key]
                self._authorities.pop(key, None)
        if not keys or looks_chosen(keys[0]):
            return None
        is_known = now - self._came[keys[0]] >= SPREADING
        return keys[0] if is_known or self._signing not in self._came else self._signing

    def roots(self) -> list[x509.Certificate]:
        """Those that count; the first one signs. Raises StateError if no key can sign."""
        first = self._signing_key()
        others = sorted(key for key in self._came if key != first and not looks_chosen(key))
        return [self._authority(key).root for key in (first, *others)]

    def leaf(self, service: str) -> Leaf:
        """A new certificate. Keep it until `edition` rises.

        Raises:
            ArgumentError: a service of this name gets none.
            StateError: no key can sign.
        """
        if problem := name_problem(service):
            raise ArgumentError(problem)
        now = datetime.fromtimestamp(self._clock(), UTC)
        return self._authority(self._signing_key()).issue(service, now, self._node)

    def _signing_key(self) -> bytes:
        if self._signing is None:
            raise StateError(WEAK_KEY if self._keys() else NO_KEY)
        return self._signing

    def _authority(self, key: bytes) -> Authority:
        if key not in self._authorities:
            from gossip._tls.authority import Authority  # which takes long to load

            self._authorities[key] = Authority(key, self._datacenter)
        return self._authorities[key]
