"""Plays a scenario in both pools, and checks the rules after each step."""

import asyncio
import time
from typing import NamedTuple

import aiohttp

from tests.support.waiting import until

from .accepted import Accepted
from .dns_answers import dns_difference
from .responses import Normalizer, describe_difference
from .steps import Read, Step
from .watcher import Watcher

RESTART_SECONDS = 15
UNCACHED = "pretty"  # our agent computes such a response anew


class Difference(NamedTuple):
    """steps: those that were played. read: None if the responses to the last step differ."""

    steps: list[Step]
    rule: str
    read: Read | None
    text: str

    def __str__(self):
        lines = [f"    {step}" for step in self.steps]
        return "\n".join([*lines, f"  {self.rule}: {self.read or 'the last step'}: {self.text}"])


class Replay:
    """One run of a scenario. patience: the seconds that a change may take to reach all agents."""

    def __init__(self, ours, consul, options, patience):
        self._ours = ours
        self._consul = consul
        self._options = options
        self._patience = patience
        self._normalize_ours = Normalizer(options.accepted, ours.aliases)
        self._normalize_consuls = Normalizer(options.accepted, consul.aliases)
        self._played = []
        self._watchers = {}
        self._last = {}  # our last index and result for each watched read

    async def run(self, scenario):
        """Returns the first difference, or None."""
        await asyncio.gather(self._ours.reset(), self._consul.reset())
        if found := await self._converge(scenario.state_reads, self._options.patience):
            return found
        reads = [*scenario.reads, *scenario.state_reads]
        self._watchers = {read: Watcher(self._ours, read) for read in reads if read.can_block}
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(each.run()) for each in self._watchers.values()]
            for step in scenario.steps:
                if found := await self._play(step, reads) or self._flicker(scenario.state_reads):
                    break
            for task in tasks:
                task.cancel()
        return found

    def _difference(self, rule, read, text):
        return Difference(self._played.copy(), rule, read, text) if text else None

    async def _play(self, step, reads):
        self._played.append(step)
        ours, consuls = await asyncio.gather(self._ours.apply(step), self._consul.apply(step))
        text = describe_difference(
            self._normalize_ours(step.path, ours, is_write=True),
            self._normalize_consuls(step.path, consuls, is_write=True),
        )
        seconds = self._patience
        if step.method == "RESTART":
            seconds += RESTART_SECONDS
            if not self._options.raft and Accepted.KEY_INDEX_RESET in self._options.accepted:
                self._last = {x: last for x, last in self._last.items() if "kv/" not in x.path}
        later = await self._converge(reads, seconds)  # in any case, or `reset` could miss the write
        return self._difference("write", None, text) or later

    def _flicker(self, reads):
        if self._options.slow:  # restarts and expiring TTLs do change the health twice
            return None
        found = (self._difference("flicker", x, self._watchers[x].flickers()) for x in reads)
        return next(filter(None, found), None)

    async def _converge(self, reads, seconds):
        """Repeats each read until the pools agree. Returns a difference that remains, or None."""
        deadline = time.monotonic() + seconds
        pending = [*reads]
        found = None

        async def is_decided():
            nonlocal found
            is_late = time.monotonic() > deadline
            while pending and not (found := await self._compare(pending[0])):
                del pending[0]
            return not found or is_late or found.rule == "index"

        await until(is_decided, None, every=0.03)
        return found

    async def _compare(self, read):
        if read.is_dns:
            text = await dns_difference(read, self._ours, self._consul, self._options)
            return self._difference("read", read, text)
        try:
            expected = self._normalize_consuls(read.path, await self._consul.get(read))
        except aiohttp.ServerDisconnectedError:
            is_known = read.path.startswith("agent/services?filter")
            if is_known and Accepted.FILTER_CRASH in self._options.accepted:
                return None
            raise
        reply = await self._ours.get(read, "" if self._played else UNCACHED)
        result = self._normalize_ours(read.path, reply)
        watcher = self._watchers.get(read)
        if watcher and (text := await self._index_fault(read, reply.index, result)):
            return self._difference("index", read, text)
        if text := describe_difference(result, expected):
            fresh = self._normalize_ours(read.path, await self._ours.get(read, UNCACHED))
            return self._difference("cache" if fresh == expected else "read", read, text)
        if watcher and watcher.reply != reply:
            watched = watcher.reply and self._normalize_ours(read.path, watcher.reply)
            return self._difference("watch", read, describe_difference(watched, expected))
        return None

    async def _index_fault(self, read, index, result):
        if result["status"] >= 500 or read.path.startswith("event/"):  # an event's index is a hash
            return ""
        last_index, last_result = self._last.get(read, (0, None))
        self._last[read] = index, result
        if index < last_index:
            return f"the index fell from {last_index} to {index}"
        # The agent takes the index before it reads. So a result can have a change that arrived in
        # between, but then the index has already moved, and a blocking query returns at once.
        has_changed = index == last_index and result != last_result
        if has_changed and (await self._ours.get(read, UNCACHED)).index == index:
            return f"the result changed, but its index stayed {index}"
        return ""
