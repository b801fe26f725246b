"""The public class `Function`, and its blocking twin."""

from __future__ import annotations

import asyncio
from functools import cached_property, partial
from typing import Any, Generic, ParamSpec, TypeVar

from gossip._app.functions.feature import Calls
from gossip._app.functions.spec import FunctionSpec
from gossip._app.registry import Registry
from gossip._util.docstrings import documented_by
from gossip._util.validation import checked_name
from gossip.errors import GossipError, RequestError, TimeoutExpired
from gossip.members import Member

P = ParamSpec("P")
R = TypeVar("R")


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
        result: R = await self._await(checked_name(member), args, kwargs)
        return result

    async def at_owner(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the function in the member that owns the first argument: a str, bytes, int or
        UUID.

        While the key moves to another member, or has no owner, the call waits. Calls for one key
        run concurrently, in no promised order.
        """
        result: R = await self._await(None, args, kwargs)
        return result

    async def at_all(self, /, *args: P.args, **kwargs: P.kwargs) -> dict[str, R | GossipError]:
        """Calls the function in each member that serves it.

        Returns the result or the error of each member, by its name.
        """
        calls, data = self._features.running(Calls), self._spec.signature.encode(args, kwargs)
        return await calls.app.bridge.run(partial(calls.call_all, self._spec, data))

    # These encode the arguments in the caller's thread, and leave the rest to the app's loop.

    async def _await(self, member: str | None, args: Any, kwargs: Any) -> Any:
        calls, spec = self._features.running(Calls), self._spec
        call = (calls.stubs.get(spec.name) or calls.stub(spec)).prepare(member, args, kwargs)
        if asyncio._get_running_loop() is calls.app.loop:
            try:
                if (reply := call.send_now()) is not None and call.receive(await reply):
                    return call.result
            except (RequestError, TimeoutExpired) as error:
                call.receive(error.with_traceback(None))  # which would make a reference cycle
            except BaseException:
                call.abandon()
                raise
        return await calls.app.bridge.run(partial(calls.call, call))

    def _wait(self, member: str | None, args: Any, kwargs: Any) -> Any:
        calls, spec = self._features.running(Calls), self._spec
        call = (calls.stubs.get(spec.name) or calls.stub(spec)).prepare(member, args, kwargs)
        return calls.app.bridge.block(call.send_for)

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
        result: R = self.aio._wait(checked_name(member), args, kwargs)
        return result

    def at_owner(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        result: R = self.aio._wait(None, args, kwargs)
        return result

    def at_all(self, /, *args: P.args, **kwargs: P.kwargs) -> dict[str, R | GossipError]:
        calls, spec = self.aio._features.running(Calls), self.aio._spec
        data = spec.signature.encode(args, kwargs)
        return calls.app.bridge.wait(partial(calls.call_all, spec, data))

    def __repr__(self) -> str:
        return repr(self.aio)
