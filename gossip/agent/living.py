"""The life of an agent: its node and what runs beside it, until it leaves the pool."""

from __future__ import annotations

import asyncio
import logging
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from typing import Any, TypeAlias

import gossip
from gossip._tasks import spawn
from gossip._text import printable
from gossip.agent.config.judge import Settings
from gossip.agent.kind import Kind, called_by_bare, seeds_are_bare
from gossip.agent.logs import LogFile, log_to_stderr, set_level
from gossip.agent.notify import keep_watchdog, notify
from gossip.agent.own import fill
from gossip.agent.parts import Context
from gossip.agent.seeds import keep_company
from gossip.agent.settings import OWN, RELOADED, Own
from gossip.agent.table import AROUND, BESIDE, apply, made, running, said
from gossip.agent.tags_file import with_saved_tags
from gossip.agent.words import SettingsError
from gossip.desk.lines import Json, event_to_json, event_to_line, place_of, to_json

Show: TypeAlias = Callable[[str, dict[str, Json]], None]
"""Shows an event: as a line for a reader, and its fields for a program."""

_log = logging.getLogger("gossip")


class Agent:
    """One node, and what runs beside it.

    Attributes:
        context: the agent, as its parts see it.
    """

    def __init__(self, read: Callable[[], Settings], *, reloads: bool) -> None:
        """Raises ConfigError and KeyringError when the settings cannot be used.

        read: gives the settings as they are now. reloads: whether they can be read again.
        """
        self._read = read
        self._settings = read()
        own, config = self._settings.own, self._settings.node()
        files = own.log_file, own.service_key_file, own.service_roots_file
        self._reloads = reloads or any(files) or bool(own.http_service_token_file)
        self._log_handler = self._log_to(own)
        self._settings.tell(_log)
        self._is_free = self._settings.kind is Kind.FREE
        self._living: asyncio.Task[Any] | None = None
        self._reloading: asyncio.Task[None] | None = None
        self._goodbye, self._leaving, self._gives_way = True, False, False
        self._make(config, bare=self._settings.kind is Kind.BARE)

    def _log_to(self, own: Own) -> logging.Handler:
        if own.log_file is None:
            return log_to_stderr(own.log_level, own.log_format)
        try:
            return LogFile(own.log_file, own.log_level, own.log_format)
        except gossip.ConfigError as error:
            raise SettingsError(error.problems, self._settings.places) from error

    def _make(self, config: gossip.Config, *, bare: bool) -> None:
        """Makes the node and what runs beside it. Raises ConfigError."""
        settings, own = self._settings, self._settings.own
        try:
            fill(settings.values.get("keyring_file"), settings.first_keys)
            config = with_saved_tags(config, own.tags_file)
            self.node = (gossip.Memberlist if bare else gossip.Node).from_config(config)
            self.context = Context(
                self.node,
                own,
                settings.defined,
                settings.usual,
                settings.values,
                written=(own.raft, own.data_dir, own.log_file, own.tags_file),
                leave=self.stop,
                reload=self.reload if self._reloads else None,
            )
            self._around = made(AROUND, self.context, bare=bare)
            self._beside = made(BESIDE, self.context, bare=bare)
        except gossip.ConfigError as error:
            raise SettingsError(error.problems, settings.places) from error

    def _become_bare(self, **place: Any) -> None:
        """Takes a bare member in the place of the node."""
        self._is_free = self._gives_way = False
        self._make(replace(self._settings.node(bare=True), **place), bare=True)

    def stop(self, number: signal.Signals | None = None) -> None:
        """Ends its life: it leaves the pool, unless the signal or the settings say otherwise."""
        own = self.context.own
        stays = {
            signal.SIGQUIT: True,
            signal.SIGTERM: not own.leave_on_terminate,
            signal.SIGINT: not own.leave_on_interrupt,
        }
        self._goodbye = number is None or not stays.get(number, False)
        # A leave that is cut short is a failure to the others; a node that gives way has none.
        if self._living is not None and (self._gives_way or not self._leaving):
            self._living.cancel()

    async def live(self, show: Show) -> None:
        """Stays in the pool until `stop`. Raises ClosedError when the node closes by itself."""
        self._living = asyncio.current_task()
        try:
            if self._is_free and await seeds_are_bare(self.node):
                text = (
                    "%s: its seeds are bare memberlist members, so it runs as one too, without "
                    "HTTP and DNS"
                )
                _log.info(text, self.node.name)
                self._become_bare()
            await self._stay(show)
            if self._gives_way:
                text = (
                    "%s: this agent was alone, so it now runs as a bare member too, without HTTP "
                    "and DNS"
                )
                _log.warning(text, self.node.name)
                self._become_bare(name=self.node.name, bind=self._place)
                await self._stay(show)
        except asyncio.CancelledError:
            show("stopped", {"event": "stopped"})

    async def _stay(self, show: Show) -> None:
        """Is in the pool until the node gives way to a bare member."""
        self._leaving = False
        # A join replays events: who wants them listens before it.
        early = self.node.events() if self._settings.values.get("replay_on_join") else None
        async with running(self._around), self.node:
            events = early or self.node.events()
            try:
                async with running(self._beside):
                    works = [keep_watchdog(), keep_company(self.node)]
                    if self._is_free:
                        works.append(self._give_way(events))
                    tasks = [spawn(work) for work in works]
                    notify("READY=1")
                    try:
                        await self._follow(events, show)
                    finally:
                        for task in tasks:
                            task.cancel()
                        if not self._goodbye:  # first, or its services would be deregistered
                            await self.node.close()
            finally:
                self._leaving = True
                if not self._gives_way:
                    notify("STOPPING=1")
            if not self._gives_way:
                raise gossip.ClosedError(
                    "the node has closed by itself: another one has its name; choose another --name"
                )

    async def _follow(self, events: gossip.Subscription[gossip.Event], show: Show) -> None:
        """Shows what happens until the node closes."""
        me = self.node.local_member
        line = printable(f"started    {place_of(me.as_dict())}")
        show(line, {"event": "started", "member": to_json(me)})
        async for event in events:
            if not isinstance(event, gossip.PoolJoined):  # that this one has joined comes next
                show(event_to_line(event), event_to_json(event))

    async def _give_way(self, events: gossip.Subscription[gossip.Event]) -> None:
        """Ends the stay of a node whose pool turns out to be one of bare members."""
        services = self.context.services
        await called_by_bare(self.node, lambda: services.own if services else ())
        place, config = self.node.address, self.node.config
        if config.advertise is not None:
            place = config.bind_address
        self._place = str(gossip.Address(config.bind_address.host, place.port))
        self._gives_way = True
        events.close()

    def reload(self) -> asyncio.Task[None]:
        """Reads the settings again and takes over what can change; with a fault nothing does."""
        self._reloading = spawn(self._reload(self._reloading))
        return self._reloading

    async def _reload(self, last: asyncio.Task[None] | None) -> None:
        if last is not None:
            await asyncio.wait([last])
        notify("RELOADING=1", f"MONOTONIC_USEC={time.monotonic_ns() // 1000}")
        try:
            if isinstance(self._log_handler, LogFile):
                self._log_handler.reopen()  # also if the settings have a fault
            self._take(await asyncio.to_thread(self._read))
            await apply([*self._around, *self._beside], self.context)
        except gossip.GossipError as error:
            _log.error("the settings stay as they were: %s", said(error))
            self.context.reloaded = False
        finally:
            notify("READY=1")

    def _take(self, settings: Settings) -> None:
        """Puts new settings where all parts find them. Raises ConfigError."""
        context, before = self.context, self._settings
        own, defined, _ = settings.own, settings.defined, settings.node()
        self._settings, context.reloaded = settings, not defined.broken
        context.given, context.defined = settings.values, defined
        # What cannot change has its old value until the agent is started anew.
        new = {name: getattr(own, name) for name in OWN.keys() & RELOADED}
        context.own = replace(context.own, **new)
        settings.tell(_log)
        set_level(self._log_handler, own.log_level)
        names = before.values.keys() | settings.values.keys()
        changed = {name for name in names if before.values.get(name) != settings.values.get(name)}
        later = changed - RELOADED
        if before.defined != defined:
            changed.add("services")
            if context.services is None:
                later.add("services")
        if later:
            _log.warning("the agent must be started anew to change: %s", ", ".join(sorted(later)))
        _log.info("the settings were read again; changed: %s", ", ".join(sorted(changed)) or "none")
