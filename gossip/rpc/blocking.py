"""`gossip.rpc.Client` for programs without asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from typing import Any, Generic, Self, TypeVar, cast

from gossip import Coordinate
from gossip._admin.reports import Checkup, PoolMember, Why
from gossip._util.docstrings import documented_by
from gossip.errors import StateError
from gossip.members import Address, Member
from gossip.reports import QueryAck, QueryResponse
from gossip.rpc import client
from gossip.rpc.codec import StreamEvent
from gossip.rpc.reports import AgentEvent, AgentQuery, KeyCounts

T = TypeVar("T")


@documented_by(client.Stream)
class Stream(Generic[T]):
    """An iterator over events, responses or log lines from an agent; see `gossip.rpc.Stream`."""

    def __init__(
        self, wait: Callable[[Coroutine[Any, Any, Any]], Any], twin: client.Stream[T]
    ) -> None:
        self._wait = wait
        self._async = twin

    @property
    def lost(self) -> int:
        return self._async.lost

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        try:
            return cast(T, self._wait(self._async.__anext__()))
        except StopAsyncIteration:
            raise StopIteration from None

    def close(self) -> None:
        self._wait(self._async.close())


@documented_by(client.Client)
class Client:
    """A connection to an agent, from `connect` to `close`, or in a `with`.

        with gossip.rpc.blocking.Client() as agent:
            for member in agent.members(tags={"role": "web"}):
                ...

    It is not thread-safe. It has no background thread: between calls, data from the agent waits in
    the socket.
    """

    def __init__(
        self,
        address: str = client.DEFAULT_ADDRESS,
        *,
        auth_key: str = "",
        timeout: float = 30.0,
    ) -> None:
        self._async = client.Client(address, auth_key=auth_key, timeout=timeout)
        self._runner: asyncio.Runner | None = asyncio.Runner()

    @property
    def address(self) -> Address:
        return self._async.address

    @property
    def local_address(self) -> str:
        return self._async.local_address

    def _wait(self, work: Coroutine[Any, Any, T]) -> T:
        problem = "an event loop runs in this thread: use gossip.rpc.Client there"
        try:
            asyncio.get_running_loop()
        except RuntimeError:
            if self._runner is not None:
                return self._runner.run(work)
            problem = "the client is closed: make another one"
        work.close()
        raise StateError(problem)

    def connect(self) -> Self:
        try:
            self._wait(self._async.connect())
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        if self._runner is not None:
            self._wait(self._async.close())
            self._runner.close()
            self._runner = None

    def __enter__(self) -> Self:
        return self.connect()

    def __exit__(self, *_: object) -> None:
        self.close()

    def members(
        self, *, name: str = "", status: str = "", tags: Mapping[str, str] | None = None
    ) -> list[Member]:
        return self._wait(self._async.members(name=name, status=status, tags=tags))

    def pool(self) -> list[PoolMember]:
        return self._wait(self._async.pool())

    def join(self, *addresses: str, replay: bool = False) -> int:
        return self._wait(self._async.join(*addresses, replay=replay))

    def leave(self, *, handover: bool = False) -> None:
        self._wait(self._async.leave(handover=handover))

    def force_leave(self, name: str, *, prune: bool = False) -> None:
        self._wait(self._async.force_leave(name, prune=prune))

    def set_tags(self, tags: Mapping[str, str], *, delete: Sequence[str] = ()) -> None:
        self._wait(self._async.set_tags(tags, delete=delete))

    def coordinate(self, name: str) -> Coordinate | None:
        return self._wait(self._async.coordinate(name))

    def send_event(self, name: str, payload: bytes = b"", *, coalesce: bool = True) -> None:
        self._wait(self._async.send_event(name, payload, coalesce=coalesce))

    def query(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: Sequence[str] = (),
        tags: Mapping[str, str] | None = None,
        ack: bool = False,
        relay_factor: int = 0,
        timeout: float | None = None,
    ) -> Stream[QueryAck | QueryResponse]:
        request = self._async.query(
            name,
            payload,
            nodes=nodes,
            tags=tags,
            ack=ack,
            relay_factor=relay_factor,
            timeout=timeout,
        )
        return Stream(self._wait, self._wait(request))

    def events(self, *wanted: str) -> Stream[StreamEvent]:
        return Stream(self._wait, self._wait(self._async.events(*wanted)))

    def respond(self, query: AgentQuery, payload: bytes) -> None:
        self._wait(self._async.respond(query, payload))

    def monitor(self, level: str = "INFO") -> Stream[str]:
        return Stream(self._wait, self._wait(self._async.monitor(level)))

    def install_key(self, key: str) -> KeyCounts:
        return self._wait(self._async.install_key(key))

    def use_key(self, key: str) -> KeyCounts:
        return self._wait(self._async.use_key(key))

    def remove_key(self, key: str) -> KeyCounts:
        return self._wait(self._async.remove_key(key))

    def list_keys(self) -> KeyCounts:
        return self._wait(self._async.list_keys())

    def stats(self) -> dict[str, dict[str, str]]:
        return self._wait(self._async.stats())

    def version(self) -> str | None:
        return self._wait(self._async.version())

    def details(self) -> dict[str, Any]:
        return self._wait(self._async.details())

    def key_details(self) -> dict[str, Any]:
        return self._wait(self._async.key_details())

    def why(self, name: str) -> Why:
        return self._wait(self._async.why(name))

    def examine(self, *names: str) -> Checkup:
        return self._wait(self._async.examine(*names))

    def ask(self, question: str, **given: Any) -> Any:
        return self._wait(self._async.ask(question, **given))

    def watch(self, *kinds: str) -> Stream[AgentEvent]:
        return Stream(self._wait, self._wait(self._async.watch(*kinds)))
