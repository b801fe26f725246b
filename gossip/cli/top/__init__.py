"""`gossip top`: the pool at a glance, live."""

from __future__ import annotations

import click

from gossip.cli import options
from gossip.cli.asking import ask


@click.command("top")
@options.rpc
def command(rpc: options.Rpc) -> None:
    """Watch the members, services and traffic of a pool live. The view is read-only.

    Needs textual: pip install textual
    """
    try:
        from gossip.cli.top.app import Top
    except ModuleNotFoundError as error:
        if error.name != "textual":
            raise
        text = "gossip top needs textual: pip install textual"
        raise click.ClickException(text) from None
    ask(rpc, lambda client: client.version())  # without an agent there is nothing to watch
    Top(rpc).run()
