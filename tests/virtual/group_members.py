"""Members of a group in virtual time."""

from contextlib import asynccontextmanager

import gossip
from gossip.consensus import Group


@asynccontextmanager
async def sole_voter(name):
    async with gossip.Node(name) as node, Group(node, directory=name, expect=1) as group:
        await group.wait_for_leader()
        yield group


@asynccontextmanager
async def voter_and_client():
    async with (
        sole_voter("voter") as voter,
        gossip.Node("client") as node,
        Group(node, directory="client", voter=False) as client,
    ):
        await client.wait_for_leader()
        yield voter, client
