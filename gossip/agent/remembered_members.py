"""Lets an agent find its pool after a reboot, even without a seed.

A leave erases the members from Serf's snapshot. So an agent that a signal stops saves some of them
in a file of their own. They are only a fallback for the seeds: the machine may have been moved to
another pool, and the addresses may have new owners.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from hashlib import sha256
from pathlib import Path

import gossip
from gossip import _internal
from gossip._io.files import on_disk, replace_file
from gossip._io.limits import DISK_END_SECONDS
from gossip._io.randomness import rng
from gossip._io.tasks import cancel_and_wait, in_background, spawn
from gossip._io.timeouts import wait_at_most
from gossip._runtime.remote.remote_probe import tcp_ping_error
from gossip._util.text import printable
from gossip.agent.component import Component, Context
from gossip.agent.seed_command import SeedCommand

MEMBERS_MAX = 32

PING_SECONDS = 3.0
"""Timeout of the ping that checks a member's name. The agent's start waits as long."""

FIRST_PAUSE_SECONDS = 1.0
"""The pause after the first attempt. It doubles up to `heal_interval`."""

_log = logging.getLogger("gossip")


class RememberedMembers:
    """The members that one node of an agent knew when a signal stopped the agent."""

    def __init__(self, context: Context, node: gossip.Node, file_name: str) -> None:
        self._context, self._node, self._join = context, node, _internal.retry_join(node)
        self._path = Path(context.config.data_dir or "").expanduser() / file_name
        self._is_on = context.given.get("rejoin_after_leave", True)
        self._is_on = self._is_on and not node.config.rejoin_after_leave  # the snapshot has them
        self._missing: dict[str, gossip.Address] = {}
        self.first_attempt = asyncio.Event()

    def are_missing(self) -> bool:
        """Whether there were members, and the node has not found its pool again."""
        join = self._join.facts()
        if join.seed_answered:
            return False
        remote = {name for name, at in self._missing.items() if not join.is_here(at.host)}
        names = remote or self._missing.keys()
        return bool(names) and not any(map(self._is_alive, names))

    def _set_missing(self, members: dict[str, gossip.Address]) -> None:
        self._missing = members
        self._join.former_hosts = frozenset(each.host for each in members.values())

    def _is_alive(self, name: str) -> bool:
        member = self._node.member(name)
        return member is not None and member.status is gossip.Status.ALIVE

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Dials the members during the block. The node must be running."""
        if not self._context.config.data_dir:
            yield
            return
        if self._is_on:
            self._set_missing(await on_disk(asyncio.get_running_loop(), self._read))
        try:
            async with in_background(self._rejoin()):
                yield
        finally:
            if self._context.leaves_for_good:
                await self._save({})
            elif self._is_on:
                with suppress(gossip.StateError):  # it has closed without leaving
                    await self._save(self._chosen_members())

    async def _rejoin(self) -> None:
        config, pause, loop = self._node.config, FIRST_PAUSE_SECONDS, asyncio.get_running_loop()
        deadline = loop.time() + config.reconnect_timeout
        with suppress(gossip.StateError):  # the node is closing
            while self.are_missing() and not await self._join_all() and loop.time() < deadline:
                self.first_attempt.set()
                if not config.heal_interval:
                    return
                await asyncio.sleep(pause)
                pause = min(2 * pause, config.heal_interval)
            self._set_missing({})
            self.first_attempt.set()
            await self._save({})

    async def _join_all(self) -> bool:
        """Joins the members that answer to their names, and returns whether the search is over.
        One is not enough: if the whole pool was switched off, each may be in a separate part."""
        node = self._node
        owners = {each.address: each.name for each in node.alive()}
        self._set_missing({x: at for x, at in self._missing.items() if owners.get(at, x) == x})
        pings = [spawn(self._ping(name)) for name in self._missing if not self._is_alive(name)]
        try:
            for ping in asyncio.as_completed(pings):
                name = await ping
                if name and not (self._join.facts().seed_answered or self._is_alive(name)):
                    prefix = f"{name}/" if node.config.require_node_names else ""
                    with suppress(gossip.JoinError):
                        await node.join(f"{prefix}{self._missing[name]}")
                        text = "%s: joined again through %s, a member from before its stop"
                        _log.info(text, node.name, printable(name))
                if not self.are_missing():
                    self.first_attempt.set()
        finally:
            await cancel_and_wait(*pings)
        return not self.are_missing()

    async def _ping(self, name: str) -> str:
        """Returns the name if the member at the remembered address still has it, and else ""."""
        keys, label = self._node.keyring.keys, self._node.config.label
        error = await tcp_ping_error(self._missing[name], keys, label, name, PING_SECONDS)
        return "" if error else name

    def _chosen_members(self) -> dict[str, gossip.Address]:
        """Prefers the live members of other machines."""
        node = self._node
        others = [x for x in node.members() if x.name != node.name and x.status != "left"]
        rng.shuffle(others)
        others.sort(key=lambda x: (x.address.host == node.address.host, x.status != "alive"))
        members = self._missing | {each.name: each.address for each in others}
        first = [x.name for x in others if x.address.host != node.address.host]
        names = [*dict.fromkeys([*first, *members])][:MEMBERS_MAX]
        return {name: members[name] for name in names}

    def _seeds_digest(self) -> str:
        """A digest, because the arguments of a seed command may hold credentials."""
        seeds = self._join.facts().seeds
        texts = {str(each.args if isinstance(each, SeedCommand) else each) for each in seeds}
        return sha256(json.dumps(sorted(texts)).encode()).hexdigest()

    def _read(self) -> dict[str, gossip.Address]:
        try:
            saved = json.loads(self._path.read_bytes())
            if saved["seeds"] == self._seeds_digest():
                members = [each for each in saved["members"].items() if each[0] != self._node.name]
                return {name: gossip.Address.parse(at) for name, at in members[:MEMBERS_MAX]}
        except FileNotFoundError:
            pass
        except (OSError, ValueError, LookupError, TypeError, AttributeError) as error:
            _log.warning("%s cannot be read, so only the seeds are dialed: %s", self._path, error)
        return {}

    async def _save(self, members: dict[str, gossip.Address]) -> None:
        try:
            async with asyncio.timeout(DISK_END_SECONDS):
                await on_disk(asyncio.get_running_loop(), partial(self._write, members))
        except OSError as error:  # includes the timeout
            reason = error.strerror or "the disk does not answer"
            _log.error("%s cannot be written: %s", self._path, reason)

    def _write(self, members: dict[str, gossip.Address]) -> None:
        if members:
            saved = {
                "seeds": self._seeds_digest(),
                "members": {k: str(v) for k, v in members.items()},
            }
            replace_file(self._path, json.dumps(saved).encode(), 0o600, ".new")
        elif self._path.exists():
            self._path.unlink(missing_ok=True)


class RememberedMembersComponent(Component):
    """Starts before the catalog, which would take an agent without seeds for a new pool."""

    settings = ("data_dir",)

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        members = RememberedMembers(self.context, self.context.node, "members.json")
        async with members.running():
            await wait_at_most(PING_SECONDS, members.first_attempt.wait())
            yield
