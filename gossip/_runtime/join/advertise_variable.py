"""Applies GOSSIP_ADVERTISE to a node that runs inside a program, as opposed to an agent.

An agent reads the same variable, and the workers on its machine often share its environment. In
that case the workers ignore the variable: the address is meant for the agent, and may forward only
the agent's port.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from gossip._io import addresses, limits, local_nodes, shared_port
from gossip._io.timeouts import stall_tolerant_timeout
from gossip._io.virtual_loop_marker import VirtualTimeLoop
from gossip._util.validation import advertise_problem
from gossip.config import Config
from gossip.errors import RequestError
from gossip.members import Address, Status, bind_at, split_bind

C = TypeVar("C", bound=Config)

_log = logging.getLogger("gossip")


async def apply_advertise_variable(config: C, keys: Sequence[bytes]) -> C:
    """Returns `config` with `advertise` set from GOSSIP_ADVERTISE, if the variable applies."""
    text = os.environ.get("GOSSIP_ADVERTISE", "").strip()
    if not text or not _applies_to(config):
        return config
    if problem := advertise_problem(text):
        _log.warning("%s: GOSSIP_ADVERTISE is ignored: %s", config.name, problem)
        return config
    given = Address.parse(text, default_port=0)
    if local_nodes.has_agent() or await _has_older_agent(config, keys, given):
        _log.info("%s: GOSSIP_ADVERTISE is left to the agent of this machine", config.name)
        return config
    return replace(config, advertise=text if _has_single_port(config) else given.host)


def _applies_to(config: Config) -> bool:
    is_virtual = isinstance(asyncio.get_running_loop(), VirtualTimeLoop)
    if is_virtual or "_GOSSIP_ISOLATED" in os.environ:
        return False
    return config.advertise is None and addresses.is_unspecified(config.bind_address.host)


def _has_single_port(config: Config) -> bool:
    """Whether the node binds one known port, so that a port in GOSSIP_ADVERTISE can apply to it.
    False if the node may take any free port, or binds a port other than that of GOSSIP_BIND."""
    port = config.bind_address.port
    with suppress(ValueError):
        bind, _ = split_bind(bind_at(os.environ.get("GOSSIP_BIND", "").strip(), port))
        if Address.parse(bind).port != port:
            return False
    return port != 0 and not config.bind_or_free


async def _has_older_agent(config: Config, keys: Sequence[bytes], given: Address) -> bool:
    """Whether an agent of a release before 0.7 runs on this machine. Those agents do not call
    `mark_agent`, so this looks for one in the member lists of the local nodes. Nodes that share
    their port are skipped, because an agent never shares its port."""
    label = config.label
    nodes = [it for it in local_nodes.port_owners(label) if not shared_port.is_marked(it, label)]
    return any(await asyncio.gather(*(_knows_agent(each, label, keys, given) for each in nodes)))


async def _knows_agent(bind: Address, label: str, keys: Sequence[bytes], given: Address) -> bool:
    from gossip._runtime.diagnostics.remote_probe import is_agent, pool_at  # rarely needed

    node = Address("127.0.0.1", bind.port) if addresses.is_unspecified(bind.host) else bind
    try:
        async with stall_tolerant_timeout(limits.LOCAL_JOIN_SECONDS):
            members = await pool_at(node, keys, label)
    except TimeoutError:
        # Assume that there is an agent. This node then ignores GOSSIP_ADVERTISE and chooses its
        # address automatically, and that choice is checked later.
        return True
    except RequestError:
        return False
    agents = [each.address for each in members if is_agent(each) and each.status == Status.ALIVE]
    return any(each.host == given.host or addresses.is_local(each.host) for each in agents)
