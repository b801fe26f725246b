"""`Balancer`: says where to send each request, and when to send it again. It does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, TypeAlias, TypeVar

import gossip
from gossip.catalog.routing.attempt import Attempt, Request
from gossip.catalog.routing.routes import Routes
from gossip.catalog.routing.service_state import ServiceStates
from gossip.catalog.routing.targets import Query

if TYPE_CHECKING:
    from gossip.catalog import blocking, services

    AnyServices: TypeAlias = services.Services | blocking.Services

A = TypeVar("A", bound=Attempt)

Source: TypeAlias = "AnyServices | Callable[[], AnyServices]"


class NoInstanceError(gossip.UnavailableError):
    """The service has no healthy instance. Nothing was sent."""


class Balancer:
    """Spreads requests over the healthy instances of services, for any protocol. The adapters for
    httpx, aiohttp and requests are built on it.

        for attempt in balancer.attempts("web", repeat=True):
            with attempt:
                try:
                    return await attempt.wait(send(attempt.address))
                except ConnectionError:
                    if not attempt.failed():
                        raise

    All balancers of one `Services` share what they learn about each instance, and one retry budget
    for each service. Any thread or event loop may use a balancer.

    Args:
        services: an async or blocking `Services`, or a function that returns the `Services` of this
            process. With a function, you can create the balancer before the node starts, or before
            a fork.
        patience: seconds after which a repeatable request goes to another instance. With None, the
            request waits for as long as the instance's member answers.

    Raises:
        ArgumentError: an argument is invalid.
    """

    def __init__(self, services: Source, *, patience: float | None = None) -> None:
        self._source = services if callable(services) else _states_of(services)
        if isinstance(patience, bool) or not isinstance(patience, int | float | None):
            raise gossip.WrongTypeError(f"patience must be a number of seconds, not {patience!r}")
        if patience is not None and not patience > 0:
            raise gossip.ArgumentError(f"patience must be above 0 seconds, not {patience!r}")
        self._patience = patience

    def attempts(
        self,
        service: str,
        *,
        repeat: bool = False,
        key: str | bytes | None = None,
        tag: str | None = None,
    ) -> Iterator[Attempt]:
        """Yields the attempts of one request: up to three, each at another address.

        Args:
            service: the name of the service, in any case.
            repeat: whether the request may run twice.
            key: requests with the same key go to the same instance, unless it is overloaded or
                fails.
            tag: only instances with this tag.

        Raises:
            UnavailableError: the service has no healthy instance; the message says why.
            WrongTypeError: an argument has the wrong type.
            StateError: the node is not started, or is closed.
        """
        return self._attempts(Attempt, service, repeat, key, tag)

    def _states(self) -> ServiceStates:
        source = self._source
        return source if isinstance(source, ServiceStates) else _states_of(source())

    def _attempts(
        self,
        kind: type[A],
        service: str,
        repeat: bool,
        key: str | bytes | None,
        tag: str | None,
        states: ServiceStates | None = None,
    ) -> Iterator[A]:
        if not isinstance(service, str):
            raise gossip.WrongTypeError(f"a service's name must be a string, not {service!r}")
        if not isinstance(repeat, bool):
            raise gossip.WrongTypeError(f"repeat must be True or False, not {repeat!r}")
        if isinstance(key, str):
            key = key.encode(errors="surrogatepass")
        elif key is not None and not isinstance(key, bytes):
            raise gossip.WrongTypeError(f"a key must be a string or bytes, not {key!r}")
        if tag is not None and not isinstance(tag, str):
            raise gossip.WrongTypeError(f"a tag must be a string, not {tag!r}")
        states, name = states or self._states(), service.lower()
        if (state := states.get(name, tag, key)) is None:
            raise _no_instance(states.routes, Query(name, tag))
        request = Request(state, repeat, key, self._patience)
        if (endpoint := kind.choose_first(request)) is None:
            raise _no_instance(states.routes, state.query)
        while endpoint is not None:
            attempt = kind(request, endpoint)
            yield attempt
            endpoint = attempt.next_endpoint


def _no_instance(routes: Routes, query: Query) -> NoInstanceError:
    with routes.lock:
        if query.name in routes.counters:
            routes.counters[query.name]["errors"] += 1
    reason = routes.lookup.why_unavailable(query)
    routes.problems.on_failure(query, None, reason)
    return NoInstanceError(reason)


def _states_of(services: object) -> ServiceStates:
    states = services._parts.states if hasattr(services, "_parts") else None
    if not isinstance(states, ServiceStates):
        raise gossip.WrongTypeError(f"expected a gossip.catalog.Services, not {services!r}")
    return states
