"""The typed face of `_dns.pyx`."""

from typing import Any, final

from gossip._core import Swim

CLIENT_BYTES: int

def key_of(packet: bytes) -> bytes | None: ...

@final
class Repeater:
    def __new__(cls, core: Swim, secret: int, seed: int) -> Repeater:
        """secret: the key of the hash. seed: of the order of records."""

    def keep(self, packet: bytes, plan: Any) -> int:
        """Keeps the answer for all questions with this one's key. Returns the bytes it takes."""

    def drop(self, packet: bytes) -> bool:
        """Forgets the answer to a question. Returns whether it was ever repeated."""

    def changes(self) -> tuple[int, int]:
        """The core's counts of the changes of members, and of records."""

    def allow(self, version: int, ns: int) -> None:
        """Repeats answers for so long, and only while the sum of `changes` is `version`."""

    @property
    def allowed(self) -> bool: ...
    def repeated(self) -> list[int]:
        """How many answers it gave, by their code."""

    def reply(self, packet: bytes) -> bytes | None:
        """What the thread would send; None if it would pass the packet on."""

    def run(self, fd: int, loop_fd: int) -> None:
        """Answers at the socket `fd`, until `loop_fd` is readable. Other datagrams go to `loop_fd`,
        behind `CLIENT_BYTES` that hold the socket address of their sender."""
