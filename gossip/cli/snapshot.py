"""`gossip snapshot`: all keys, locks and intentions of a pool in a file, and back."""

from __future__ import annotations

import http.client
import json
import os
import ssl
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any, NamedTuple

import click

from gossip._text import counted
from gossip.cli.output import NoAgent, Output, output
from gossip.errors import RequestError
from gossip.rpc import read_auth_key

SECONDS = 330.0
"""For an answer; a group may take five minutes for a large snapshot."""


class Place(NamedTuple):
    """Where an agent serves HTTP, and what it asks for."""

    address: str
    token_file: str | None
    ca_file: str | None

    def ask(self, method: str, query: str = "", body: bytes | None = None) -> bytes:
        """Raises NoAgent and RequestError."""
        address = self.address if "://" in self.address else f"http://{self.address}"
        request = urllib.request.Request(f"{address}/v1/snapshot{query}", body, method=method)
        token = os.environ.get("GOSSIP_HTTP_TOKEN", "")
        if self.token_file is not None:
            token = read_auth_key(self.token_file, "http_token_file")
        if token:
            request.add_header("X-Consul-Token", token)
        trusted = urllib.request.HTTPSHandler(
            context=ssl.create_default_context(cafile=self.ca_file)
        )
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), trusted)
        try:
            with opener.open(request, timeout=SECONDS) as answer:
                return bytes(answer.read())
        except urllib.error.HTTPError as error:
            text = error.read().decode(errors="replace").strip()
            raise RequestError(f"the agent at {address} refuses: {text}") from None
        except (OSError, http.client.HTTPException) as error:
            why = getattr(error, "reason", error)
            raise NoAgent(f"no agent serves HTTP at {address}: {why}; see --http-addr") from None


@click.group("snapshot")
@click.option(
    "--http-addr",
    metavar="[https://]HOST:PORT",
    envvar="GOSSIP_HTTP_ADDR",
    default="127.0.0.1:8500",
    show_default=True,
    help="The agent's HTTP address; or set GOSSIP_HTTP_ADDR.",
)
@click.option(
    "--http-token-file",
    type=click.Path(exists=True, dir_okay=False),
    help="File with the agent's token; or set GOSSIP_HTTP_TOKEN.",
)
@click.option(
    "--ca-file",
    type=click.Path(exists=True, dir_okay=False),
    help="The CA certificate that signed the agent's certificate.",
)
@click.pass_context
def command(
    context: click.Context, http_addr: str, http_token_file: str | None, ca_file: str | None
) -> None:
    """Save or restore the data that the agents of a pool share: keys, locks, intentions, and nodes
    without an agent.

    This needs an agent with --http, and works while the pool runs.
    """
    context.obj = Place(http_addr, http_token_file, ca_file)


@command.command("save")
@click.argument("file", type=click.Path(dir_okay=False))
@click.option("--stale", is_flag=True, help="Save this agent's copy, even without a majority.")
@output
@click.pass_obj
def save(place: Place, out: Output, file: str, stale: bool) -> None:
    """Write a snapshot to FILE, which only its owner may read."""
    data = place.ask("GET", "?stale" if stale else "")
    fresh = Path(f"{file}.new")
    with open(os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as written:
        written.write(data)
        written.flush()
        os.fsync(written.fileno())
    fresh.replace(file)
    if out.as_json:
        out.json({"file": file, "bytes": len(data)})
    else:
        out.line(f"{file} has the snapshot, {counted(len(data), 'byte')}")


@command.command("restore")
@click.argument("file", required=False, type=click.Path(exists=True, dir_okay=False))
@click.option(
    "--from-pool",
    is_flag=True,
    help="Instead of reading a file, import the keys that the agents had before --raft.",
)
@output
@click.pass_obj
def restore(place: Place, out: Output, file: str | None, from_pool: bool) -> None:
    """Restore the snapshot in FILE. It replaces the data that the agents share now.

    --from-pool replaces nothing: a key that the group already has stays.
    """
    if (file is None) != from_pool:
        raise click.UsageError("give a FILE, or --from-pool")
    body = b"" if file is None else Path(file).read_bytes()
    answer: dict[str, Any] = json.loads(place.ask("PUT", "?from=pool" if from_pool else "", body))
    if out.as_json:
        out.json({name.lower(): value for name, value in answer.items()})
        return
    newer = answer.get("Newer", 0)
    out.line(
        f"restored {counted(answer['Keys'], 'key')}" + (f", {newer} were there" if newer else "")
    )
