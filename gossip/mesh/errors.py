"""Why a call, or a question to the agent, fails."""

from __future__ import annotations

from gossip.errors import GossipError


class RefusedError(GossipError, PermissionError):
    """A rule forbids the call. The text names both services and the rule."""


class UnreachableError(GossipError, ConnectionError):
    """No instance of the service took the call. No program has got a byte of it."""


class AgentError(GossipError, ConnectionError):
    """The agent does not answer, or refuses a question.

    Attributes:
        status: the HTTP status of its answer; 0 if there was none.
    """

    def __init__(self, text: str, status: int = 0) -> None:
        super().__init__(text)
        self.status = status
