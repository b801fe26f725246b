"""`/v1/gossip/`: the admin commands of the CLI, and the data of the web page."""

from __future__ import annotations

from typing import Any

from gossip._admin.commands import READ_COMMANDS, WRITE_COMMANDS, parse_arguments, run_command
from gossip.servers.http.handler_types import HandlerContext, Reply, Request, Routes
from gossip.servers.http.ui_json import encode_in_slices

_COMMON_PARAMS = frozenset({"token", "dc"})


async def _read(context: HandlerContext, request: Request) -> Any:
    given = {name: request.query[name] for name in request.query.keys() - _COMMON_PARAMS}
    return await run_command(context.admin, request.rest, given, READ_COMMANDS)


async def _change(context: HandlerContext, request: Request) -> Any:
    given = parse_arguments(request.body or b"{}")
    return await run_command(context.admin, request.rest, given, WRITE_COMMANDS)


async def _page(context: HandlerContext, request: Request) -> Any:
    since, wanted = request.query.get("since", ""), request.query.getall("read", [])
    return Reply(200, await encode_in_slices(await context.page.read(since, wanted)), is_json=True)


ROUTES: Routes = {"gossip/": {"GET": _read, "PUT": _change}, "gossip/page": {"GET": _page}}
