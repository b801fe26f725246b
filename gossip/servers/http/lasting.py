"""Wrappers for the handlers of writes that must survive a restart. They refuse the write at an
agent that lacks a `data_dir`, and answer only when it is saved."""

from __future__ import annotations

from typing import Any

from gossip.servers.http.handler_types import Handler, HandlerContext, Request


def saves_records(handler: Handler) -> Handler:
    """For a write of shared records: keys, intentions and external nodes."""

    async def write(context: HandlerContext, request: Request) -> Any:
        async with context.admin.saving_records():
            return await handler(context, request)

    return write


def saves_registrations(handler: Handler) -> Handler:
    """For a change of this agent's services or checks."""

    async def write(context: HandlerContext, request: Request) -> Any:
        async with context.admin.saving_registrations():
            return await handler(context, request)

    return write
