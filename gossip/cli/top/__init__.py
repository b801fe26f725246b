"""`gossip top`: a live terminal dashboard of the pool."""

from __future__ import annotations

import click

from gossip._util.packages import install_hint
from gossip.cli import _options
from gossip.cli._agentless_fallback import LocalPool, call_agent_or_node
from gossip.cli._output import is_interactive


@click.command("top")
@_options.key_file
@_options.label
@_options.rpc
def command(rpc: _options.Rpc, key_file: str | None, label: str) -> None:
    """Watch the members, services and traffic of a pool live. The view is read-only.

    Without an agent, it shows the members that a node of this machine knows. --key-file and
    --label apply only to that node.

    Needs textual: pip install textual
    """
    try:
        from gossip.cli.top.app import Top
        from gossip.cli.top.without_agent import LocalTop
    except ModuleNotFoundError as error:
        if error.name != "textual":
            raise
        text = f"gossip top needs textual: {install_hint('top')}"
        raise click.ClickException(text) from None
    if not is_interactive():
        raise click.ClickException("gossip top needs a terminal; in a script, use `gossip members`")
    found = call_agent_or_node(rpc, lambda client: client.version(), key_file, label)
    (LocalTop(rpc, found) if isinstance(found, LocalPool) else Top(rpc)).run()
