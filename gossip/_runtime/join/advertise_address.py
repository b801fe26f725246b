"""Checks that other members can reach a node at its advertised address, and changes it if not."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import os
from collections.abc import Callable
from functools import partial
from typing import Any

from gossip._core_events import ROW_INCARNATION, ROW_IP, ROW_PORT, packed
from gossip._io import addresses, clock, limits
from gossip._runtime.drivers.layer_interface import DriverInterface
from gossip.config import Config
from gossip.events import Event, MemberJoined, MemberRefuted, MemberUpdated
from gossip.members import Address, Member, encode_name

_OMIT_THE_PORT = "leave the port out of `advertise`, so that each worker advertises its own"


class AdvertiseAddress:
    """Chooses and monitors one node's advertised address.

    The address is automatic if the node is bound to a wildcard address and `advertise` is not set.
    While such a node is alone, it advertises the local address of its connections to other nodes.
    Later it only switches if no member reaches it, and then to the address that others see as its
    source. A node with a fixed address logs a warning instead, which names both addresses and the
    setting. On a machine with several addresses, `route_to_pool.py` chooses among them.
    """

    def __init__(self, node: DriverInterface, config: Config, bound: Address) -> None:
        self._node = node
        self._bound = bound
        self._port = config.bind_address.port
        self._advertise = config.advertise
        self.is_automatic = config.advertise is None and addresses.is_unspecified(bound.host)
        self._unreached_ns = round(limits.UNREACHED_PROBES * config.probe_interval * 1e9)
        self._tried = {node.address.host}  # every IP address that this node has advertised
        self._abandoned: set[str] = set()  # addresses that `follow_route` has replaced
        self._local = addresses.is_local(node.address.host)
        self._seed: Address | None = None  # the last seed on another machine that responded
        self._duplicates: set[str] = set()  # members that have advertised this node's address
        self._warned: dict[str, Address] = {}
        self._delayed_warning: asyncio.TimerHandle | None = None
        given = config.advertise_address
        self._has_fixed_port = given is not None and given.port != 0
        self._shares_settings = config.bind_or_free  # with the other workers of its machine
        self._has_port_of_another = False
        self._follows_route = False
        self._config = config

    # Before others know the address.

    def after_fallback(self) -> None:
        """Called if the port in `bind` was in use, and the node has taken another."""
        self._shares_settings = True
        if self._has_fixed_port and self._node.address.port != self._bound.port:
            self._has_port_of_another = True
            self._warn_of_fixed_port()

    def connected(self, host: str) -> None:
        """Called with the local address of a new connection, before anything is sent on it."""
        current = self._node.address.host
        if not self.is_automatic or host == current or self._node.core.member_count > 1:
            return
        # Keep the address that `follow_route` has chosen. `host` may not lead to the pool, because
        # a connection between local nodes can use any IP address of this machine.
        if self._follows_route:
            return
        if (
            addresses.is_reachable(host)
            and not (":" in host and ":" not in current)
            and not addresses.is_worse(host, current)
        ):
            self._move(host)

    def may_take(self, host: str) -> bool:
        """Whether the node could advertise `host`, a local IP address, instead of the current
        one."""
        current = self._node.address.host
        return (
            host != current
            and host not in self._abandoned
            and addresses.is_reachable(host)
            and addresses.listens_at(self._bound, host)
            and not addresses.is_worse(host, current)
        )

    def follow_route(self, host: str) -> None:
        """Switches to advertising `host`, the local address that leads to the pool, even if other
        members already know the current address."""
        before = self._node.address
        if self._switch(host, introduced=True):
            self._follows_route = True
            self._abandoned.add(before.host)
            self._log_route(before)

    def keep_correction(self) -> None:
        """If a connection has replaced the first guess, keeps the new address: later connections do
        not change it, and the node never returns to the guess."""
        if replaced := self._tried - {self._node.address.host}:
            self._follows_route = True
            self._abandoned |= replaced

    def before_dial(self, seed: Address) -> None:
        """Called before a seed is dialed: warns if this node is on loopback and the seed is
        remote."""
        if (
            not self._advertise
            and self._is_cut_off_from(seed)
            and not addresses.is_local(seed.host)
        ):
            self._warn_of_loopback(seed)

    def after_join(self, seed: Address) -> None:
        """Called after a successful push/pull with a seed."""
        if not self.is_automatic:
            return
        if self._is_on_this_machine(seed):
            return  # a node on this machine cannot tell which address other machines see
        self._seed = seed
        if self._duplicates:
            self._request_source(seed, _no_op)

    # Diagnosing failures.

    def udp_fails(self, member: Member, report_other_cause: Callable[[], None]) -> None:
        """Called when UDP to a live member fails. If this node's address is the cause, changes it
        or logs that; otherwise calls `report_other_cause`."""
        if self._has_port_of_another:
            self._warn_of_fixed_port()
        elif self._is_cut_off_from(member.address):
            self._warn_of_loopback(member.address)
        elif self._is_reached():
            report_other_cause()
        else:
            self._request_source(member.address, report_other_cause)

    def seeds_fail(self, seeds: list[Address]) -> None:
        """Called when no seed on another machine has responded."""
        if seeds and not any(addresses.listens_at(self._bound, each.host) for each in seeds):
            text = _other_family_text(self._config, f"the seed at {seeds[0]}")
            self._warn(self._node.name, self._node.address, text)

    def is_missed_by(self, member: Member) -> None:
        """Called when the acks of a member on another machine do not arrive at the advertised
        address. Asks that member which source address it sees, and warns if that is another
        address. Never changes the advertised address.

        Does nothing if this node was pinged recently and is the only member at its IP address.
        Those pings came from other machines, so the address is right, and only UDP is blocked. If
        there are other local members, the pings prove nothing, because those members may have sent
        them.
        """
        if not self._is_reached() or self._has_local_members():
            self._request_source(member.address, _no_op, may_move=False)

    def confirm(self) -> None:
        """Clears the `advertise` problem. Called when another machine has reached this node."""
        self._cancel_delayed_warning()
        if not self._has_port_of_another:
            self._node.problems.resolve("advertise", self._node.name)

    def report_wrong_address(self, member: Member, source: str) -> None:
        """Reports a member that is unreachable at its advertised address, but pings this node from
        another."""
        text = (
            f"{member.name} does not answer at {member.address}, its advertised address; its "
            f"packets come from {source}: set `advertise` on that node, or GOSSIP_ADVERTISE, to "
            "an address that the others can reach"
        )
        self.unless_corrected(member, partial(self._warn, member.name, member.address, text))

    def unless_corrected(self, member: Member, report: Callable[[], None]) -> None:
        """Calls `report`, which blames a member's address, unless the member corrects it soon.

        Waits only if the address is in a network that this node had wrongly chosen too. The member
        corrects that mistake when it tests its address against this node.
        """
        node = self._node

        def report_if_unchanged() -> None:
            row = None if node.closed else node.core.member(encode_name(member.name))
            if row is not None and Address.from_bytes(row[ROW_IP], row[ROW_PORT]) == member.address:
                report()

        if addresses.source_towards(member.address) in self._tried - {node.address.host}:
            node.loop.call_later(limits.ADDRESS_CORRECTION_SECONDS, report_if_unchanged)
        else:
            report()

    def has_warned_about(self, member: Member) -> bool:
        """Whether a warning about this member's advertised address was already logged."""
        return self._warned.get(member.name) == member.address

    def handle_event(self, event: Event) -> None:
        """Detects members that advertise the same address as this node. Also clears the problem of
        a member that had a wrong address and has changed it."""
        if not isinstance(event, MemberJoined | MemberRefuted | MemberUpdated):
            return
        member, node = event.member, self._node
        if self._warned.get(member.name, member.address) != member.address:
            del self._warned[member.name]
            node.problems.resolve("advertise", member.name)
        is_duplicate = member.address == node.address and member.name != node.name
        if not is_duplicate or isinstance(event, MemberUpdated):
            return
        local_row = node.core.member(encode_name(node.name))
        # A member with this address that started before this node may simply have exited, and left
        # the address free. So warn only if it has just refuted a suspicion, or started later.
        # Incarnations begin at the start time, so they show which one started first.
        lives = (
            isinstance(event, MemberRefuted)
            or local_row is None
            or member.incarnation >= local_row[ROW_INCARNATION]
        )
        advice = (
            "set `advertise` or GOSSIP_ADVERTISE on both to addresses that the others can reach"
        )
        if self._has_fixed_port and self._shares_settings:
            advice = f"if both run on one machine, {_OMIT_THE_PORT}; if not, {advice}"
        text = f"{member.name} advertises {member.address}, the same address as this node: {advice}"
        report_other_cause = (
            partial(self._warn, member.name, member.address, text) if lives else _no_op
        )
        if self._seed is not None:
            self._request_source(self._seed, report_other_cause)
        elif not self.is_automatic or member.name in self._duplicates:
            report_other_cause()
        # An automatic address warns only the second time, as the other member may still switch.
        self._duplicates.add(member.name)

    def _request_source(
        self, other: Address, report_other_cause: Callable[[], None], *, may_move: bool = True
    ) -> None:
        """Asks the node at `other` from which IP address it sees this node's traffic arrive. Older
        releases do not report that."""
        ip, core = packed(other), self._node.core
        future = self._node.submit(lambda now: core.ask_source(ip, other.port, now))
        future.add_done_callback(
            partial(self._on_source, other, report_other_cause, may_move=may_move)
        )

    def _on_source(
        self,
        other: Address,
        report_other_cause: Callable[[], None],
        future: asyncio.Future[Any],
        *,
        may_move: bool = True,
    ) -> None:
        node, current = self._node, self._node.address
        if node.closed or future.cancelled():
            return
        if self.is_automatic and not self._local and self._is_on_this_machine(other):
            # This node is behind a port mapping. A node on the same machine sees only a private
            # address or the gateway's, and other machines can reach neither.
            report_other_cause()
            return
        host = self._source_at(other, b"" if future.exception() else future.result())
        if host in self._abandoned:
            # This node reaches `other` from an address that `follow_route` has given up. So `other`
            # still advertises an address in the wrong network, and will switch too.
            return
        if host in ("", current.host):
            report_other_cause()
        elif not addresses.listens_at(self._bound, host):
            self._warn(node.name, current, _other_family_text(self._config, f"the node at {other}"))
        elif (
            may_move and self.is_automatic and host not in self._tried and not self._is_taken(host)
        ):
            self._move(host, introduced=True)
        else:
            text = (
                f"no member reaches this node at {current}, its advertised address; its packets "
                f"come from {host}: set `advertise` or GOSSIP_ADVERTISE to an address that the "
                "others can reach; if that address is not on this machine, forward its port "
                f"{current.port} to this node, UDP and TCP"
            )
            if self.is_automatic and addresses.is_local(host):
                self._warn_later(text)  # `route_to_pool.py` may be about to choose `host`
            else:
                self._warn(node.name, current, text)

    def _source_at(self, other: Address, reported: bytes) -> str:
        """Returns the IP address from which this node's traffic reaches `other`. Uses the address
        that `other` has `reported`, if usable, and else the local source address. Older releases
        report nothing, and a node behind a sidecar proxy reports the proxy's loopback address."""
        seen = ipaddress.ip_address(reported) if reported else None
        if seen is not None and (not seen.is_loopback or addresses.is_loopback(other.host)):
            return str(seen)
        if addresses.is_unspecified(self._bound.host):
            return addresses.source_towards(other)
        return self._bound.host

    def _is_on_this_machine(self, other: Address) -> bool:
        """Whether `other` runs on this machine. An address that this node has advertised counts
        too, because a container behind a port mapping has no interface with its host's address."""
        if other.host in self._tried or addresses.is_loopback(other.host):
            return True
        # Not `addresses.is_local`: with `ip_nonlocal_bind` set, it is true for every address.
        return any(str(ip) == other.host for _, ip in addresses.local_addresses())

    def _is_taken(self, host: str) -> bool:
        """Whether another member is at this address."""
        to = Address(host, self._node.address.port)
        return self._node.core.up_at(packed(to), to.port)

    def _has_local_members(self) -> bool:
        ip = packed(self._node.address)
        return sum(row[ROW_IP] == ip for row in self._node.core.members()) > 1

    def _is_cut_off_from(self, other: Address) -> bool:
        """Whether this node is bound to loopback, and the other one is not."""
        return addresses.is_loopback(self._bound.host) and not addresses.is_loopback(other.host)

    def _is_reached(self) -> bool:
        """Whether a member has reached this node at its advertised address recently."""
        if self._local and not addresses.is_local(self._node.address.host):
            return False  # the machine does not have that address any more
        pinged = self._node.core.pinged
        return pinged > 0 and clock.monotonic_ns() - pinged < self._unreached_ns

    def _switch(self, host: str, *, introduced: bool) -> bool:
        """Advertises `host` from now on. Returns False if the node is closed or the core
        refuses."""
        node, to = self._node, Address(host, self._node.address.port)
        if node.closed or not node.core.move(packed(to), to.port, clock.monotonic_ns(), introduced):
            return False
        node.address = to
        self._cancel_delayed_warning()
        self._tried.add(host)
        self._local = addresses.is_local(host)
        node.pump()
        return True

    def _log_route(self, before: Address) -> None:
        text = "advertises %s, the address through which it talks to its pool, instead of %s"
        node = self._node
        node.reporter.write(logging.INFO, "moved", clock.monotonic(), text, node.address, before)

    def _move(self, host: str, *, introduced: bool = False) -> None:
        node, before = self._node, self._node.address
        if not self._switch(host, introduced=introduced):
            return
        if not introduced:
            self._log_route(before)
            return
        now, to = clock.monotonic(), node.address
        text = "no member reaches this node at %s: from now on it advertises %s"
        node.reporter.write(logging.WARNING, "moved", now, text, before, to)
        node.loop.call_later(self._unreached_ns / 1e9, self._verify_move, to)
        if self._seed is not None:  # gossip may not reach the seed
            ip, port, core = packed(self._seed), self._seed.port, node.core
            node.submit(lambda now: core.join(ip, port, b"", now))

    def _verify_move(self, moved_to: Address) -> None:
        """Runs some time after an address change, and warns if the node is still unreachable."""
        node = self._node
        if node.closed or node.address != moved_to or node.core.pinged or self._local:
            return
        text = (
            f"no member reaches this node at {moved_to} either, where its packets come from: "
            "forward that port to this node, UDP and TCP, or set `advertise` or GOSSIP_ADVERTISE"
        )
        self._warn(node.name, moved_to, text)

    def _warn_of_loopback(self, other: Address) -> None:
        wildcard = "::" if ":" in other.host else "0.0.0.0"
        if os.environ.get("GOSSIP_ADVERTISE", "").strip():  # used only with a wildcard `bind`
            remedy = f"GOSSIP_BIND={Address(wildcard, 7946)}-7977, or GOSSIP_ADVERTISE is ignored"
        else:
            bind = Address(addresses.source_towards(other) or wildcard, self._port)
            remedy = f"bind='{bind}', or that address in GOSSIP_BIND"
        text = (
            f"this node is bound to {self._bound.host}, where no other machine reaches it: with "
            f"{other} it needs {remedy}"
        )
        self._warn(self._node.name, self._node.address, text)

    def _warn_of_fixed_port(self) -> None:
        text = (
            f"this node listens on port {self._bound.port}, because its first choice was in use, "
            f"but it advertises {self._node.address}, as all workers with its settings do: "
            f"{_OMIT_THE_PORT}"
        )
        self._warn(self._node.name, self._node.address, text)

    def _warn_later(self, text: str) -> None:
        """Warns about this node's address, unless that soon changes or turns out to work."""
        node = self._node

        def warn() -> None:
            self._delayed_warning = None
            if not node.closed:
                self._warn(node.name, node.address, text)

        if self._delayed_warning is None:
            self._delayed_warning = node.loop.call_later(limits.ADDRESS_CORRECTION_SECONDS, warn)

    def _cancel_delayed_warning(self) -> None:
        if self._delayed_warning is not None:
            self._delayed_warning.cancel()
            self._delayed_warning = None

    def _warn(self, name: str, address: Address, text: str) -> None:
        """Logs a warning once per member and address, and records it for `gossip doctor`."""
        self._node.problems.note("advertise", name, text)
        if self._warned.get(name) != address and len(self._warned) < limits.REMINDED_MAX:
            self._warned[name] = address
            self._node.require_events("updated")  # to see when the member changes its address
            self._node.reporter.write(logging.WARNING, "address", clock.monotonic(), "%s", text)


def _other_family_text(config: Config, peer: str) -> str:
    """The advice for a node that does not listen on the IP family of `peer`."""
    bound, ports = config.bind_address, config.bind_ports
    own, other = ("IPv6", "IPv4") if ":" in bound.host else ("IPv4", "IPv6")
    better = f"[::]:{ports[0]}-{ports[-1]}" if ports else f"[::]:{bound.port}"
    return (
        f"{peer} has only {other}, but this node is bound to {bound.host}, and so listens only on "
        f"{own}: set `bind` or GOSSIP_BIND to {better} on all machines"
    )


def _no_op() -> None:
    """A no-op, for when there is no other cause to report."""
