"""`gossip watch`: runs a handler whenever keys or services change, like `consul watch`."""

from __future__ import annotations

import asyncio
import json
import logging
import os
import shutil
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import quote, urlencode

import click

from gossip.agent.logs import log_to_stderr
from gossip.cli import _http_client
from gossip.cli._exec import has_terminal
from gossip.cli._signals import on_signal
from gossip.mesh.agent_client import AgentClient, AgentResponse

_PATHS = {
    "key": "kv/{}",
    "prefix": "kv/{}?recurse",
    "service": "health/service/{}",
    "services": "catalog/services",
}
_INDEXES = "CreateIndex", "ModifyIndex"

_log = logging.getLogger("gossip")


@click.command("watch")
@click.argument("kind", type=click.Choice(list(_PATHS)))
@click.argument("words", nargs=-1, metavar="[NAME] [-- HANDLER...]")
@click.option("--tag", "tags", multiple=True, help="Only instances with this tag. Repeatable.")
@click.option("--passing", is_flag=True, help="Only instances whose checks pass.")
@_http_client.http
@click.option(
    "--wait",
    type=click.FloatRange(0),
    default=10.0,
    show_default=True,
    metavar="SECONDS",
    help="How long to wait for the agent at the start.",
)
def command(
    kind: str,
    words: tuple[str, ...],
    tags: tuple[str, ...],
    passing: bool,
    agent: AgentClient,
    wait: float,
) -> None:
    """Run HANDLER now, and after each change of a key, the keys with a prefix, the instances of a
    service, or the list of services.

    \b
      gossip watch key app/color -- ./reload.sh
      gossip watch prefix app/ -- ./reload.sh
      gossip watch service web --passing -- sh -c 'jq length'
      gossip watch services

    HANDLER gets the JSON of `consul watch` on standard input, and its index in CONSUL_INDEX.
    Changes during a run cause one more run, with the latest data. The watch survives restarts of
    the agent. Without HANDLER, print the JSON once.
    """
    if kind != "service" and (tags or passing):
        raise click.UsageError("--tag and --passing are for `gossip watch service`")
    if kind != "services" and not (words and (words[0] or kind == "prefix")):
        raise click.UsageError(f"say which {kind} to watch: gossip watch {kind} NAME")
    name, *handler = ("", *words) if kind == "services" else words
    if handler and shutil.which(handler[0]) is None:
        raise click.UsageError(
            f"there is no program {handler[0]!r}; for a shell, write sh -c '...'"
        )
    path = _PATHS[kind].format(quote(name.removeprefix("/"), errors="surrogateescape"))
    if query := [("tag", tag) for tag in tags] + [("passing", "true")] * passing:
        path += f"?{urlencode(query)}"
    log_to_stderr()
    with _http_client.requiring_agent():
        asyncio.run(_run(agent, kind, path, handler, wait))


async def _run(
    agent: AgentClient, kind: str, path: str, handler: Sequence[str], wait: float
) -> None:
    if not handler:
        response = await agent.request_with_retry(path, wait)
        click.echo(json.dumps(_result(kind, response), indent=4))
        return
    task = asyncio.current_task()
    assert task is not None
    on_signal(lambda _: task.cancel())
    try:
        with suppress(asyncio.CancelledError):
            async for response in _changes(agent, path, wait):
                index = response.headers.get("x-consul-index", "")
                await _run_handler(handler, _result(kind, response), index)
    finally:
        await agent.close()


async def _changes(agent: AgentClient, path: str, wait: float) -> AsyncIterator[AgentResponse]:
    """Yields the first response, and then the latest one whenever its data differs."""
    latest: asyncio.Queue[AgentResponse] = asyncio.Queue(1)

    def replace_latest(response: AgentResponse) -> None:
        if latest.full():
            latest.get_nowait()
        latest.put_nowait(response)

    await agent.watch({path: replace_latest}, wait)
    last = None
    while True:
        response = await latest.get()
        if last is None or _without_indexes(response.body) != _without_indexes(last.body):
            yield response
        last = response


def _without_indexes(body: object) -> object:
    """An agent numbers all data anew when it restarts, so a new index alone is no change."""
    if isinstance(body, list):
        return [*map(_without_indexes, body)]
    if isinstance(body, dict):
        return {
            name: _without_indexes(value)
            for name, value in body.items()
            if not (name in _INDEXES and isinstance(value, int))  # else it is a user's name
        }
    return body


def _result(kind: str, response: AgentResponse) -> Any:
    """Returns the JSON for the handler. As with `consul watch`, a single key is an object or null,
    although the API returns a list."""
    if kind == "key":
        return response.body[0] if response.body else None
    return response.body or [] if kind == "prefix" else response.body


async def _run_handler(handler: Sequence[str], result: object, index: str) -> None:
    """Runs the handler to its end, and logs a failure. If cancelled, terminates the handler and
    its children."""
    # Only the foreground process group can ask for a password, and Ctrl-C reaches all of it.
    has_own_group = not has_terminal()
    try:
        process = await asyncio.create_subprocess_exec(
            *handler,
            stdin=asyncio.subprocess.PIPE,
            env={**os.environ, "CONSUL_INDEX": index},
            start_new_session=has_own_group,
        )
    except OSError as error:  # a deploy may be replacing the file
        _log.error("%s cannot be run: %s", handler[0], error.strerror)
        return
    try:
        await process.communicate(json.dumps(result).encode() + b"\n")
    except asyncio.CancelledError:
        with suppress(ProcessLookupError):
            (os.killpg if has_own_group else os.kill)(process.pid, signal.SIGTERM)
        await process.wait()
        raise
    if process.returncode:
        _log.error("%s failed with exit code %d", handler[0], process.returncode)
