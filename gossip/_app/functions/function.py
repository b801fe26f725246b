"""The public class `Function`, and its blocking twin."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import cached_property, partial
from typing import Any, Generic, ParamSpec, TypeAlias, TypeVar

from gossip._app.execution.bridge import Bridge
from gossip._app.functions.feature import Calls
from gossip._app.functions.spec import FunctionSpec
from gossip._app.ownership.view import key_bytes
from gossip._app.registry import Registry
from gossip._util.docstrings import documented_by
from gossip._util.validation import checked_name
from gossip.errors import GossipError
from gossip.members import Member

P = ParamSpec("P")
R = TypeVar("R")

_Work: TypeAlias = tuple[Bridge, Callable[[], Awaitable[R]]]


class Function(Generic[P, R]):
    """A function of an `App`. It is not callable, because each call says where it runs.

    A call runs at most once. Its error says whether the function ran:

    * `UnavailableError`, `ArgumentError`: it did not run, and never will.
    * `RemoteError`, or a class of `raises`: it ran, and raised an exception.
    * `RequestError`, `TimeoutExpired`: it may have run, or may still run.

    Arguments and results are copied, also in a call to the local member. A caller that is
    cancelled only stops waiting. For unit tests, `__wrapped__` is the undecorated function.
    """

    def __init__(self, features: Registry, spec: FunctionSpec) -> None:
        self._features, self._spec = features, spec
        self.__wrapped__ = spec.code

    @cached_property
    def blocking(self) -> BlockingFunction[P, R]:
        """The same function for code that cannot await, such as a plain `def` endpoint."""
        return BlockingFunction(self)

    async def at(self, member: str | Member, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function in this member, and returns its result."""
        bridge, call = self._at(member, args, kwargs)
        return await bridge.run(call)

    async def at_owner(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function in the member that owns the first argument: a str, bytes, int or
        UUID.

        While the key moves to another member, or has no owner, the call waits. Calls for one key
        run concurrently, in no promised order.
        """
        bridge, call = self._at_owner(args, kwargs)
        return await bridge.run(call)

    async def at_all(self, /, *args: P.args, **kwargs: P.kwargs) -> dict[str, R | GossipError]:
        """Calls the function in each member that serves it.

        Returns the result or the error of each member, by its name.
        """
        bridge, call = self._at_all(args, kwargs)
        return await bridge.run(call)

    # These encode the arguments in the caller's thread, and return the work for the app's loop.

    def _at(self, member: str | Member, args: Any, kwargs: Any) -> _Work[R]:
        calls, data = self._features.running(Calls), self._spec.signature.encode(args, kwargs)
        return calls.app.bridge, partial(calls.call, self._spec, data, member=checked_name(member))

    def _at_owner(self, args: Any, kwargs: Any) -> _Work[R]:
        calls, signature = self._features.running(Calls), self._spec.signature
        data = signature.encode(args, kwargs)
        key = key_bytes(signature.first_argument(args, kwargs))
        return calls.app.bridge, partial(calls.call, self._spec, data, key=key)

    def _at_all(self, args: Any, kwargs: Any) -> _Work[dict[str, R | GossipError]]:
        calls, data = self._features.running(Calls), self._spec.signature.encode(args, kwargs)
        return calls.app.bridge, partial(calls.call_all, self._spec, data)

    def __repr__(self) -> str:
        return f"<Function {self._spec.name} of app {self._features.name}>"


@documented_by(Function)
class BlockingFunction(Generic[P, R]):
    """A function of a `gossip.blocking.App`. See `gossip.Function` for its errors.

    Attributes:
        aio: the same function for async code, on any event loop.
    """

    def __init__(self, aio: Function[P, R]) -> None:
        self.aio: Function[P, R] = aio
        self.__wrapped__ = aio.__wrapped__

    def at(self, member: str | Member, /, *args: P.args, **kwargs: P.kwargs) -> R:
        bridge, call = self.aio._at(member, args, kwargs)
        return bridge.wait(call)

    def at_owner(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        bridge, call = self.aio._at_owner(args, kwargs)
        return bridge.wait(call)

    def at_all(self, /, *args: P.args, **kwargs: P.kwargs) -> dict[str, R | GossipError]:
        bridge, call = self.aio._at_all(args, kwargs)
        return bridge.wait(call)

    def __repr__(self) -> str:
        return repr(self.aio)
