"""Supplies a service with what its agent knows: certificate, roots and rules."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from math import inf
from typing import Any

from gossip._tls.identity import Identity
from gossip._tls.names import name_in
from gossip.catalog import Intention
from gossip.mesh.admission import Rules
from gossip.mesh.agent import Agent, Answer
from gossip.mesh.errors import AgentError
from gossip.mesh.notices import Notices
from gossip.mesh.party import Party

REPORT_SECONDS = 2.0
"""How often the agent hears who has called."""


class Supply:
    """Follows the agent's answers for one service. Without the agent, the last ones stay."""

    def __init__(self, agent: Agent, party: Party) -> None:
        self._agent, self._party = agent, party
        self._roots = ""
        self._leaf: dict[str, Any] = {}
        self._newest, self._newest_time = Rules(), -inf
        self._notices = Notices()

    async def start(self, patience: float) -> None:
        """Returns when the service has all three. Raises AgentError."""
        agent, service = self._agent, self._party.service
        paths = {
            "agent/connect/ca/roots": self._take_roots,
            f"connect/intentions/match?by=destination&name={service}": self._take_rules,
            f"agent/connect/ca/leaf/{service}": self._take_leaf,
        }
        await agent.follow(paths, patience)
        agent.keep(self._report())

    def _take_roots(self, answer: Answer) -> None:
        own = [each["RootCert"] for each in answer.body["Roots"]]
        self._renew("\n".join([*own, *(answer.body.get("RootsElsewhere") or ())]), self._leaf)

    def _take_leaf(self, answer: Answer) -> None:
        self._renew(self._roots, answer.body)

    def _renew(self, roots: str, leaf: dict[str, Any]) -> None:
        if leaf and (roots, leaf) != (self._roots, self._leaf):
            name = name_in(leaf["ServiceURI"])
            if name is None or name.service != self._party.service:
                text = f"the agent's certificate is for {leaf['ServiceURI']!a:.200}"
                raise AgentError(f"{text}, not for {self._party.service}", 502)
            self._party.renew(Identity(name, leaf["CertPEM"], leaf["PrivateKeyPEM"], roots))
        self._roots, self._leaf = roots, leaf

    def _take_rules(self, answer: Answer) -> None:
        listed = tuple(
            Intention(each["SourceName"], each["DestinationName"], each["Action"] == "allow")
            for each in answer.body[self._party.service] or ()
        )
        rules = Rules(listed, answer.headers.get("x-consul-default-acl-policy") == "allow")
        time = float(answer.headers.get("x-gossip-rules-time", 0))
        if time >= self._newest_time:
            self._newest, self._newest_time = rules, time
            self._notices.over("older")
        else:  # it has restarted, and has lost rules
            text = f"the agent's rules are older than those of {self._party.service}"
            self._notices.warn("older", f"{text}, which stay until somebody changes a rule")
            denials = (each for each in listed if not each.allowed)
            rules = Rules((*self._newest.listed, *denials), self._newest.default and rules.default)
        self._party.admission.take(rules)

    async def _report(self) -> None:
        admission = self._party.admission
        while True:
            await asyncio.sleep(REPORT_SECONDS)
            counts = admission.counts.copy()
            admission.counts.clear()
            calls = [
                {"Source": name.service, "Datacenter": name.datacenter}
                | {"Allowed": counts[name, True], "Refused": counts[name, False]}
                for name in {name for name, _ in counts}
            ]
            if calls:
                with suppress(AgentError):
                    await self._agent.put(f"agent/connect/calls/{self._party.service}", calls)
