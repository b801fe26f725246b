"""Every error a caller can see; no behaviour beyond a clear text.

Bad packets are never here: they are counted (see `Memberlist.stats`). An error says what broke and
what to do about it, and the call that raised it changed nothing unless its text says so.
"""

from __future__ import annotations

from collections.abc import Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from gossip.reports import JoinReport, KeyReport


class GossipError(Exception):
    """The base class of all errors of this library."""


class ConfigError(GossipError, ValueError):
    """A configuration cannot be used.

    Attributes:
        problems: what is wrong, by the name of the setting.
    """

    problems: Mapping[str, str]

    def __init__(self, problems: Mapping[str, str]) -> None:
        self.problems = MappingProxyType(dict(problems))
        lines = [f"  {field}: {text}" for field, text in problems.items()]
        super().__init__("\n".join(["this configuration cannot be used:", *lines]))

    def __reduce__(self) -> tuple[type[ConfigError], tuple[dict[str, str]]]:
        return type(self), (dict(self.problems),)


class UnknownSettingError(ConfigError, TypeError):
    """There is no setting of this name; the text says which one was probably meant."""


class KeyringError(GossipError, ValueError):
    """A key cannot be used, or the keyring refused a change. The keyring stays as it was."""


class ArgumentError(GossipError, ValueError):
    """An argument has a value that cannot be used: too long, empty or out of range."""


class WrongTypeError(ArgumentError, TypeError):
    """An argument has the wrong type."""


class BindError(GossipError, OSError):
    """The address or port cannot be used: the port is taken, or the address is not local."""


class StateError(GossipError, RuntimeError):
    """The node cannot do this now: it was not started, has left, or is closed."""


class QueueFullError(StateError):
    """Too many user events are still being sent: `await node.drain()` before you send more."""


class NoRoomError(StateError):
    """The limit of records is reached, for this node or for the whole pool; the text says which."""


class ClockError(StateError):
    """The clock of this node is more than a day off, so its pool would lose a shared record."""


class SwitchedOffError(StateError, AttributeError):
    """The node was made without this part of it; the text names the setting that it needs."""


class ClosedError(StateError):
    """The node is closed, or was closed during the call."""


class NameLostError(StateError):
    """Another node has the name of this one, and the pool voted for that one: this node closed."""


class WrongLoopError(StateError):
    """The call came from another thread or event loop than the one that started the node."""


class ForkedError(StateError):
    """The node was started before a fork and belongs to the parent process. Start one after it."""


class TimeoutExpired(GossipError, TimeoutError):
    """The call took longer than `timeout`, or than a limit of the protocol."""


class UnknownMemberError(GossipError, LookupError):
    """There is no member of this name."""


class RequestError(GossipError):
    """Another node, or the connection to it, made the call fail; the text says how."""


class JoinError(GossipError, ConnectionError):
    """No seed answered.

    Attributes:
        report: why, for each seed and address.
    """

    report: JoinReport

    def __init__(self, report: JoinReport) -> None:
        self.report = report
        super().__init__(f"no seed was reached:\n{report}")

    def __reduce__(self) -> tuple[type[JoinError], tuple[JoinReport]]:
        return type(self), (self.report,)


class KeyQueryError(GossipError):
    """Some members did not change their keys.

    Attributes:
        report: which ones, and why.
    """

    report: KeyReport

    def __init__(self, report: KeyReport) -> None:
        self.report = report
        super().__init__(str(report))

    def __reduce__(self) -> tuple[type[KeyQueryError], tuple[KeyReport]]:
        return type(self), (self.report,)
