"""The booking service of test_bookings.py, in FastAPI and in Django.

`GET /book/SHOW/TICKET` sells the next seat of a show, and `GET /list/SHOW/0` lists its tickets by
seat.
"""

import contextlib
import os

import gossip
import gossip.blocking
from tests.interop.stored_app import report_start
from tests.support.waiting import fault_lasts, stall

PAYMENT_SECONDS = 0.01
shows = gossip.Entries[str, list[int]]()
urlpatterns = []  # Django's


def sell(show, sold, ticket):
    shows[show] = [*sold, ticket]
    return {"seat": len(sold), "pid": os.getpid()}


def failure(error):
    is_refused = isinstance(error, gossip.UnavailableError)
    return {"outcome": "refused" if is_refused else "unknown", "error": str(error)}


def asgi():
    from fastapi import FastAPI

    from gossip.contrib.fastapi import lifespan

    site = gossip.App("site")

    @site.function(handover=shows, timeout=60, serial=True)
    async def book(show: str, ticket: int) -> dict[str, int]:
        sold = shows.get(show, [])
        await fault_lasts(PAYMENT_SECONDS)
        return sell(show, sold, ticket)

    @site.function(handover=shows, timeout=60, serial=False)
    async def tickets(show: str) -> list[int]:
        return shows.get(show, [])

    @contextlib.asynccontextmanager
    async def reporting(app):
        async with lifespan(gossip.Node, site)(app):
            report_start(app.state.gossip)
            yield

    app = FastAPI(lifespan=reporting)

    @app.get("/{kind}/{show}/{ticket}")
    async def answer(kind: str, show: str, ticket: int):
        try:
            if kind == "list":
                return {"tickets": await tickets.at_owner(show)}
            return {"outcome": "confirmed", **await book.at_owner(show, ticket)}
        except gossip.GossipError as error:
            return failure(error)

    return app


def wsgi():
    from django.conf import settings
    from django.core.wsgi import get_wsgi_application
    from django.http import JsonResponse
    from django.urls import path

    settings.configure(
        INSTALLED_APPS=["gossip.contrib.django"], ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"]
    )
    app = get_wsgi_application()
    from gossip.contrib.django import node

    site = gossip.blocking.App("site")

    @site.function(handover=shows, timeout=60, serial=True)
    def book(show: str, ticket: int) -> dict[str, int]:
        sold = shows.get(show, [])
        stall(PAYMENT_SECONDS)
        return sell(show, sold, ticket)

    @site.function(handover=shows, timeout=60, serial=False)
    def tickets(show: str) -> list[int]:
        return shows.get(show, [])

    def answer(request, kind, show, ticket):
        try:
            if kind == "list":
                return JsonResponse({"tickets": tickets.at_owner(show)})
            return JsonResponse({"outcome": "confirmed", **book.at_owner(show, ticket)})
        except gossip.GossipError as error:
            return JsonResponse(failure(error))

    urlpatterns.append(path("<kind>/<show>/<int:ticket>", answer))
    report_start(node.get())
    return app
