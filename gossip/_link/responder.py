"""Passes requests that arrive on connections to the application, as `MessageReceived` events.

An event subscription drops its oldest events when it is full. To avoid that, unanswered requests
may fill only half of its buffer, and further requests wait in a backlog. A request stops counting
when it is answered, when its caller cancels it or times out, or when its connection ends.
"""

from __future__ import annotations

import asyncio
from collections import OrderedDict
from functools import partial
from typing import TYPE_CHECKING, Final

from gossip._io.limits import EVENT_BYTES
from gossip._link import frames, limits
from gossip._link.connection import Connection
from gossip._native.link import Session
from gossip._serf.layer import MESSAGE, decode_named_request
from gossip._util.validation import checked_payload
from gossip.errors import StateError
from gossip.events import MessageReceived
from gossip.members import Address

if TYPE_CHECKING:
    from gossip._runtime.drivers.driver import Driver

NO_READER: Final = b"\0"
BUSY: Final = b"\1"
REFUSALS: Final = {
    NO_READER: "nobody there reads messages",
    BUSY: "it has too many unanswered requests; this one was not handled",
}

OVERHEAD_BYTES: Final = 256
"""About the memory that a waiting request needs besides its data."""


class _Caller:
    """The other end of a session, and its unanswered requests by ID."""

    def __init__(self, connection: Connection, session: Session, address: Address | None) -> None:
        self.connection, self.session, self.address = connection, session, address
        self.requests: dict[int, _Request] = {}


class _Request:
    """A received request. Calling it implements `MessageReceived.reply`."""

    __slots__ = ("answered", "caller", "id", "responder", "size")

    def __init__(self, responder: Responder, caller: _Caller, id: int, size: int) -> None:
        self.responder, self.caller, self.id, self.size = responder, caller, id, size
        self.answered = False

    def __call__(self, payload: bytes) -> None:
        driver = self.responder.driver
        data = payload if type(payload) is bytes else checked_payload(payload)
        if asyncio._get_running_loop() is driver.loop and not driver.closed:
            self._reply(data)
        else:  # with a blocking node, any thread may reply
            driver.require_loop_thread()
            driver.run_on_loop(partial(self._reply, data))

    def _reply(self, data: bytes) -> None:
        if self.answered:
            raise StateError("the request was answered already")
        if self.caller.requests.get(self.id) is self:
            self.caller.session.reply(self.id, data, len(self.caller.requests) == 1)
            self.responder.release(self)
        self.answered = True


class Responder:
    """The unanswered requests of one node."""

    def __init__(self, driver: Driver, event_buffer: int) -> None:
        self.driver = driver
        self._callers: dict[Session, _Caller] = {}
        self._backlog: OrderedDict[_Request, bytes] = OrderedDict()
        self._backlog_bytes = 0
        self._free_events = max(event_buffer // 2, limits.UNANSWERED_MIN)
        self._free_bytes = EVENT_BYTES // 2

    @property
    def has_unanswered(self) -> bool:
        return any(caller.requests for caller in self._callers.values())

    def receive(self, connection: Connection, session: Session, id: int, message: bytes) -> None:
        caller = self._callers.get(session) or self._add_caller(connection, session)
        if id in caller.requests:
            return  # no correct caller repeats an ID
        request = _Request(self, caller, id, len(message) + OVERHEAD_BYTES)
        if self._free_events > 0 and self._free_bytes > 0 and not self._backlog:
            self._publish(request, message)
        elif self._backlog_bytes + request.size > limits.BACKLOG_BYTES:
            self._refuse(request, BUSY)
        else:
            caller.requests[id], self._backlog[request] = request, message
            self._backlog_bytes += request.size

    def _add_caller(self, connection: Connection, session: Session) -> _Caller:
        member = None if self.driver.closed else self.driver.layer.member(session.name)
        address = connection.peer_address if member is None else member.address
        self._callers[session] = _Caller(connection, session, address)
        return self._callers[session]

    def _publish(self, request: _Request, message: bytes) -> None:
        hub, caller = self.driver.hub, request.caller
        found = ("", message[1:]) if message[:1] == MESSAGE else decode_named_request(message)
        readers = hub.subscribers(MessageReceived)
        if found is None or not readers:
            self._refuse(request, NO_READER)
            return
        caller.requests[request.id] = request
        self._free_events -= 1
        self._free_bytes -= request.size
        name, payload = found
        event = MessageReceived(payload, caller.address, True, caller.session.name, request, name)
        hub.publish(event, readers)

    def _refuse(self, request: _Request, reason: bytes) -> None:
        request.caller.requests.pop(request.id, None)
        data = request.id.to_bytes(frames.ID_BYTES) + reason
        request.caller.connection.writer.put(frames.REFUSE, b"", data)

    def release(self, request: _Request) -> None:
        self._remove(request)
        if self._backlog:
            self._publish_backlog()

    def _remove(self, request: _Request) -> None:
        del request.caller.requests[request.id]
        if request in self._backlog:
            del self._backlog[request]
            self._backlog_bytes -= request.size
        else:
            self._free_events += 1
            self._free_bytes += request.size

    def _publish_backlog(self) -> None:
        while self._backlog and self._free_events > 0 and self._free_bytes > 0:
            request, message = self._backlog.popitem(last=False)
            self._backlog_bytes -= request.size
            self._publish(request, message)

    def cancel(self, session: Session, id: bytes) -> None:
        caller = self._callers.get(session)
        if caller is not None and (request := caller.requests.get(int.from_bytes(id))):
            self.release(request)

    def forget(self, session: Session) -> None:
        if session in self._callers:
            for request in list(self._callers.pop(session).requests.values()):
                self._remove(request)
            self._publish_backlog()
