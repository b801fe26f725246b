"""`python -m gossip` is the `gossip` command."""

from gossip.cli.main import run

run()
