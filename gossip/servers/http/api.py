"""Answers requests: who may ask, which route it is, and the wait for a change."""

from __future__ import annotations

import asyncio
import io
import json
import random
from collections.abc import Hashable
from contextlib import suppress
from urllib.parse import unquote

from aiohttp import web

import gossip
from gossip.desk.archive import STATE_BYTES_MAX
from gossip.servers.http import external, snapshot
from gossip.servers.http.access import Incoming, Scope, admitted
from gossip.servers.http.heads import Head
from gossip.servers.http.page import Page
from gossip.servers.http.reading import Refusal, flag, status_of, waiting
from gossip.servers.http.ready import Answer
from gossip.servers.http.requests import Pool, Reply, Request, Served, Waited, reply_of
from gossip.servers.http.routes import ROUTES, WITH_GROUP, route
from gossip.servers.http.tokens import LEAF, Tokens
from gossip.servers.http.wan.elsewhere import ANSWERING, NO_PATH, SHARED, Question

WAIT_SHARE = 1 / 16
"""Clients that wait for a change wait up to this share longer, so that they do not all come back at
once."""

TOLD_MAX = 64
"""Answers that are kept for clients that were woken by the same change."""

CHANGING = frozenset({"index", "near"})
"""Parameters with which the answer can be another one although nothing was registered."""

PART_SECONDS = 10.0
"""How long a client may take between two parts of what it sends."""

SLOW = frozenset({"index", "pretty"})
"""Parameters with which no request is answered at once."""

DIVIDING = frozenset({"ns", "partition", "peer"})
"""Parameters that ask for a part of Consul's catalogue, or another one. All else would be wrong."""


class API:
    """Consul's API, and the page at `/ui`."""

    def __init__(self, pool: Pool, tokens: Tokens, page: Page) -> None:
        self._pool = pool
        self.tokens = tokens
        self._page = page
        self._waits: set[asyncio.Timeout] = set()
        self._told: dict[Hashable, Reply] = {}
        self._closing = False

    def close(self) -> None:
        """Answers those that wait."""
        self._closing = True
        for wait in self._waits:
            if not wait.expired():  # one that is just ending cannot be changed any more
                wait.reschedule(0.0)

    async def answer(self, request: web.BaseRequest) -> web.StreamResponse:
        """Every request that is not answered at once comes here, and meets the guard first."""
        path = path_of(request)
        tokens = self.tokens
        try:
            scope = self.admitted(request, path)
            answer = await self.answered(request, path, scope)
            if self.tokens is not tokens and path.startswith(LEAF):  # it may have waited for long
                return await self.answer(request)
        except Refusal as refusal:
            return _text(refusal.status, str(refusal))
        if isinstance(answer, Answer):
            self._restrict(answer, tokens, scope)
        return answer

    def at_once(self, request: Head) -> Answer | None:
        """What `answer` returns for a simple GET, by the same steps, if none of them has to wait.

        Else None. Also if the request is refused or fails: then `answer` says why.
        """
        path, query = path_of(request), request.query
        if not path.startswith("/v1/") or query.keys() & SLOW or self._is_other(query.get("dc")):
            return None
        try:
            served, rest = self._route(request, path)
            if not isinstance(served, Waited) or not served.steady:
                return None
            scope = self.admitted(request, path)
            asked = _asked(request, rest, b"", scope)
            self._pool.desk.check_joined()
            waiting(query)
            state = self._state(served, asked)
            reply = served.at_once(self._pool, asked)
        except Exception:
            return None
        if reply is None:
            return None
        answer = self._present(served, asked, state, reply)
        self._restrict(answer, self.tokens, scope)
        return answer

    def _restrict(self, answer: Answer, tokens: Tokens, scope: Scope) -> None:
        """A token that is no longer valid gets nothing that was made for it before. And what was
        for one user must not be kept for the next who sends the same."""
        if (stands := answer.stands) is not None:
            answer.stands = None if scope else lambda: self.tokens is tokens and stands()

    async def answered(
        self, request: web.BaseRequest, path: str, scope: Scope
    ) -> web.StreamResponse:
        """The answer to who may ask: a client that the guard has let pass, or a gateway."""
        try:
            if path == "/":
                return web.Response(status=302, headers={"Location": "/ui"})
            if path == "/ui" or path.startswith("/ui/"):
                return await self._page.answer(request, path.removeprefix("/ui"))
            answer = await self._served(request, path, scope)
            if "pretty" in request.query and answer.content_type == "application/json":
                assert isinstance(answer.body, bytes)
                answer.body = json.dumps(json.loads(answer.body), indent=4).encode() + b"\n"
            return answer
        except Refusal as refusal:
            return _text(refusal.status, str(refusal))
        except gossip.GossipError as error:
            return _text(status_of(error), str(error))

    def admitted(self, request: Incoming, path: str) -> Scope:
        """The scope of a client that may pass. Raises Refusal."""
        return admitted(request, path, self.tokens, self._pool.calls.users)

    async def _served(self, request: web.BaseRequest, path: str, scope: Scope) -> web.Response:
        if not path.startswith("/v1/"):
            text = "Consul's API begins with /v1/, as in /v1/agent/self; the page for people is /ui"
            raise Refusal(404, text)
        query, below = request.query, path.removeprefix("/v1/")
        is_state = below in snapshot.ROUTES  # as large as all keys
        most = STATE_BYTES_MAX if is_state else request.client_max_size
        sent = await _received(request, most) if request.body_exists else b""
        datacenter = query.get("dc")
        if below in external.ROUTES and request.method == "PUT":
            datacenter = external.datacenter_in(sent) or datacenter
        if datacenter and self._is_other(datacenter):
            return await self._asked_elsewhere(datacenter, request, path, sent)
        served, rest = self._route(request, path)
        asked = _asked(request, rest, sent, scope)
        if not isinstance(served, Waited):
            found = await served(self._pool, asked)
            group = self._pool.group
            known = group is None or bool(group.status.leader)
            return _response(Reply(200) if found is None else reply_of(found), known=known)
        self._pool.desk.check_joined()
        await self._wait(served, asked, *waiting(query))
        state = self._state(served, asked)  # first: what changes now is told by the next
        return self._present(served, asked, state, await self._read(served, asked, state[0]))

    def _is_other(self, datacenter: str | None) -> bool:
        return bool(datacenter) and datacenter != self._pool.datacenter

    def _route(self, request: Incoming, path: str) -> tuple[Served, str]:
        """The route of a request, and the rest of its path. Raises Refusal."""
        query, has_group = request.query, self._pool.group is not None
        found = route(
            request.method, path.removeprefix("/v1/"), WITH_GROUP if has_group else ROUTES
        )
        if flag(query, "consistent") and not has_group:
            text = "consistent needs a majority that agrees: leave it out, or see docs/consensus.md"
            raise Refusal(501, text)
        for name in DIVIDING & query.keys():
            if query[name] not in ("", "default"):
                raise Refusal(400, f"the pool is not divided into parts: leave out {name}")
        return found

    def _present(
        self, served: Waited, asked: Request, state: tuple[int, bool], reply: Reply
    ) -> Answer:
        """The answer that was read in this state, and whether it stands later."""
        index, isolated = state

        answer = _response(reply, index, known=not isolated)
        if isinstance(reply.body, bytes) and served.steady and not asked.query.keys() & CHANGING:
            present, node = served.follower(self._pool, asked), self._pool.services.node

            def stands() -> bool:
                try:
                    return present() == index and node.isolated == isolated
                except gossip.StateError:  # the node was closed
                    return False

            answer.stands = stands
        return answer

    def _state(self, served: Waited, asked: Request) -> tuple[int, bool]:
        """The index of the last change, and whether this node is cut off from its pool."""
        return served.index(self._pool, asked), self._pool.services.node.isolated

    async def _asked_elsewhere(
        self, datacenter: str, request: web.BaseRequest, path: str, sent: bytes
    ) -> web.Response:
        """The answer of another datacentre. The token of this agent means nothing there."""
        elsewhere = self._pool.elsewhere
        if elsewhere is None or not path.startswith(SHARED):
            raise Refusal(500, NO_PATH)
        index, wait = waiting(request.query)
        seconds = ANSWERING + (wait * (1 + WAIT_SHARE) if index else 0)
        target = request.rel_url.without_query_params("token")
        if request.query.get("dc") != datacenter:
            target = target.update_query(dc=datacenter)
        question = Question(target, request.method, sent, seconds)
        told = await elsewhere.ask(datacenter, question)
        is_json = told.headers.get("Content-Type", "").startswith("application/json")
        answer = _response(Reply(told.status, told.body, is_json=is_json))
        for name, value in told.headers.items():
            if name.lower().startswith("x-consul-"):
                answer.headers[name] = value
        return answer

    async def _read(self, served: Waited, asked: Request, index: int) -> Reply:
        """Encodes a change once for all clients that have waited for it."""
        query = asked.query
        if not served.steady or "index" not in query or "near" in query:
            return reply_of(await served.read(self._pool, asked))
        rest = frozenset(each for each in query.items() if each[0] not in ("index", "wait"))
        question = served, asked.rest, asked.tags, asked.meta, rest, index
        reply = self._told.get(question)
        if reply is None:
            reply = reply_of(await served.read(self._pool, asked))
            if len(self._told) >= TOLD_MAX:
                self._told.clear()
            if isinstance(reply.body, bytes):
                self._told[question] = reply
        return reply

    async def _wait(self, served: Waited, asked: Request, index: int, seconds: float) -> None:
        """Waits for a change, at most `seconds` and a random part more."""
        if not index or self._closing:
            return
        wait = asyncio.timeout(seconds * (1 + random.random() * WAIT_SHARE))
        self._waits.add(wait)
        try:
            with suppress(TimeoutError):
                async with wait:
                    await served.changed(self._pool, asked, index)
        finally:
            self._waits.discard(wait)


def path_of(request: Incoming) -> str:
    return unquote(request.rel_url.raw_path, errors="surrogateescape")


def _asked(request: Incoming, rest: str, sent: bytes, scope: Scope) -> Request:
    query = request.query
    tags = frozenset(map(str.lower, query.getall("tag", ())))
    meta = frozenset(map(_pair, query.getall("node-meta", ())))
    return Request(rest, query, tags, meta, sent, request.headers.get("Accept", ""), scope)


async def _received(request: web.BaseRequest, most: int) -> bytes:
    """The body of a request, of at most so many bytes."""
    if request.headers.get("Expect", "").lower() == "100-continue":  # else curl waits a second
        await request.writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        request.writer.output_size = 0  # the answer is still to come
    body = io.BytesIO()  # unlike a list of parts, it gives its content without a copy
    try:
        while True:
            async with asyncio.timeout(PART_SECONDS):
                part = await request.content.readany()
            if not part:
                return body.getvalue()
            body.write(part)
            if body.tell() > most:
                raise Refusal(413, f"the request body is too large: at most {most} bytes fit")
    except TimeoutError:
        raise Refusal(408, f"nothing more came for {PART_SECONDS:g} s") from None
    except web.RequestPayloadError as error:
        raise Refusal(400, f"the request body cannot be read: {error}") from None


def _pair(text: str) -> tuple[str, str]:
    name, _, value = text.partition(":")
    return name, value


def _response(reply: Reply, index: int = 0, *, known: bool = True) -> Answer:
    """JSON, or bytes that no browser takes for a page.

    index: by which clients wait for a change, if the reply has none. known: whether there is a
    leader.
    """
    headers = {
        "Content-Type": "application/json" if reply.is_json else "text/plain",
        "X-Content-Type-Options": "nosniff",
        **reply.headers,
    }
    if reply.allow:
        headers["Allow"] = reply.allow
    if reply.content_hash:
        headers["X-Consul-ContentHash"] = reply.content_hash
    if reply.index or index:
        headers["X-Consul-Index"] = str(reply.index or index)
        headers["X-Consul-KnownLeader"] = "true" if known else "false"
        headers["X-Consul-LastContact"] = "0"
    return Answer(status=reply.status, body=reply.body, headers=headers)


def _text(status: int, text: str) -> web.Response:
    return _response(Reply(status, f"{text}\n".encode()))
