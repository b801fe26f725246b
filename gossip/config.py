"""The configuration of a node: memberlist's names and defaults, checked as a whole.

Durations are float seconds here and integer nanoseconds in the core (`Config.settings`). Reads no
file, no environment and no network: what depends on the machine is settled when a node is made.
"""

# Annotations are evaluated here, not deferred: `_settings` reads what the fields declare.

import ipaddress
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import PurePath
from typing import Annotated, Literal, Self, TypeAlias, TypedDict, Unpack, get_args

from gossip import _checks, _settings
from gossip._settings import Checked, Choice, Count, Fault, Seconds, Switch
from gossip.errors import ConfigError
from gossip.keys import Keys, given_keys
from gossip.members import DEFAULT_PORT, Address, Member, bind_at, split_bind

AcceptMember: TypeAlias = Callable[[Member], bool | Awaitable[bool]]
NameRule: TypeAlias = Literal["any", "serf"]
DriverChoice: TypeAlias = Literal["auto", "asyncio", "thread"]
AeadChoice: TypeAlias = Literal["auto", "evp", "cryptography"]


HOUR = 3600
DAY = 24 * HOUR
YEAR = 365 * DAY

APP_STALL_LEAST = 0.1
APP_STALL_DEFAULT = 60.0

SILENCE_PART = 0.4  # of `probe_timeout`, so that a pool on slow links is more patient, too
SILENCE_LEAST = 0.08


class Tuning(TypedDict, total=False):
    """The settings of `Config` that tune the protocol; they are described there."""

    leave_timeout: float
    handle_signals: bool
    protocol_version: int
    delegate_protocol_min: int
    delegate_protocol_max: int
    delegate_protocol_version: int
    tcp_timeout: float
    indirect_checks: int
    retransmit_mult: int
    suspicion_mult: int
    suspicion_max_timeout_mult: int
    push_pull_interval: float
    probe_interval: float
    probe_timeout: float
    disable_tcp_pings: bool
    awareness_max_multiplier: int
    gossip_nodes: int
    gossip_interval: float
    early_gossip: bool
    gossip_to_the_dead_time: float
    gossip_verify_incoming: bool
    gossip_verify_outgoing: bool
    enable_compression: bool | None
    udp_buffer_size: int
    dead_node_reclaim_time: float
    require_node_names: bool
    skip_inbound_label_check: bool
    cidrs_allowed: Sequence[str] | None
    name_rule: NameRule
    max_members: int
    new_names_per_packet: int
    event_buffer: int
    report_pings: bool
    heal_interval: float
    heal_time: float
    crash_evidence: bool
    silence_timeout: float | None
    aead: AeadChoice
    driver: DriverChoice
    loop_lag_bound: float
    app_stall_timeout: float | None
    trace_file: str | PurePath | None
    trace_payloads: bool


class ConfigFields(Tuning, total=False):
    """All settings of `Config`, for functions that pass them on."""

    name: str | None
    seeds: Sequence[str]
    key: Keys | None
    key_file: str | PurePath | None
    bind: str
    advertise: str | None
    label: str
    meta: bytes
    plaintext: bool
    accept_member: AcceptMember | None
    retry_join: float


# memberlist's profiles: how they differ from the LAN's, which is the defaults.
WAN: Tuning = {
    "tcp_timeout": 30.0,
    "suspicion_mult": 6,
    "push_pull_interval": 60.0,
    "probe_timeout": 3.0,
    "probe_interval": 5.0,
    "gossip_nodes": 4,
    "gossip_interval": 0.5,
    "gossip_to_the_dead_time": 60.0,
    "enable_compression": True,
}
LOCAL: Tuning = {
    "tcp_timeout": 1.0,
    "indirect_checks": 1,
    "retransmit_mult": 2,
    "suspicion_mult": 3,
    "push_pull_interval": 15.0,
    "probe_timeout": 0.2,
    "gossip_interval": 0.1,
    "gossip_to_the_dead_time": 15.0,
}


class Default(str):
    """A string that nobody gave, so that the environment, or the machine, may replace it."""

    __slots__ = ()


DEFAULT_BIND = Default(f"127.0.0.1:{DEFAULT_PORT}")


@_settings.settings(
    name="Who and where",
    protocol_version="memberlist's own (protocol §24)",
    name_rule="Limits of our own",
    heal_interval="Partition heal",
    aead="Of this implementation",
)
@dataclass(frozen=True, slots=True, kw_only=True)
class Config:
    """The settings of a `Memberlist`. Raises ConfigError, which names every wrong setting.

    The defaults are memberlist's LAN profile. `wan()` and `local()` are its other profiles. All
    durations are in seconds. docs/settings.md lists each setting with its range and its default in
    each profile.
    """

    name: Annotated[
        str | None,
        Checked(_checks.own_name_problem, "1 to 255 bytes"),
        "unique in the pool; None: GOSSIP_NAME, or the host name",
    ] = None
    seeds: Annotated[
        Sequence[str],
        Checked(_checks.seeds_problem),
        "nodes to join, as `[nodename/]host[:port]`; without a port: that of `bind`, or 7946 if "
        "that is 0. Default: GOSSIP_SEEDS, separated by commas or spaces",
    ] = ()
    key: Annotated[
        Keys | None,
        Checked(_checks.key_problem, "16, 24 or 32 bytes"),
        "the gossip key, as bytes or base64 text; or several, of which the first one encrypts. "
        "Safer than in code: `key_file`, or the environment variables GOSSIP_KEY (base64) and "
        "GOSSIP_KEY_FILE (a path)",
    ] = field(default=None, repr=False)
    key_file: Annotated[
        str | PurePath | None, Checked(_checks.path_problem), "a path to a file with the key"
    ] = None
    bind: Annotated[
        str,
        Checked(_checks.bind_problem),
        "`address[:port]` for UDP and TCP, an IP address; port 0 takes a free one. With "
        "`10.0.0.7:7946 or free` the first node of a machine gets the port, and each further one "
        "takes a free port and joins the first. A loopback address without a port behaves the "
        "same way. Default: GOSSIP_BIND",
    ] = DEFAULT_BIND
    advertise: Annotated[
        str | None,
        Checked(_checks.advertise_problem),
        "`address[:port]` at which others reach this node, if it is not `bind` (behind a NAT or "
        "a proxy). None: `bind`; with 0.0.0.0 or [::] the address from which the node speaks to "
        "its seeds, or at which it is first called",
    ] = None
    label: Annotated[
        str,
        Checked(_checks.label_problem, "up to 255 bytes"),
        "separates pools that could reach each other: packets with another label are dropped",
    ] = ""
    meta: Annotated[
        bytes,
        Checked(_checks.meta_problem, "up to 512 bytes"),
        "metadata of this node, which all members see",
    ] = b""
    plaintext: Annotated[
        bool,
        Switch(core=False),
        "use no key, even if other machines can reach the node",
    ] = False
    accept_member: Annotated[
        AcceptMember | None,
        Checked(_checks.accept_member_problem),
        "a function, async or not, that is called once with each new member; False refuses it",
    ] = None
    retry_join: Annotated[
        float,
        Seconds(0, DAY, core=False),
        "if no seed answers, start alone, and try again after this time; names are resolved "
        "again. 0: the start raises JoinError",
    ] = 5.0
    leave_timeout: Annotated[
        float,
        Seconds(0, HOUR, core=False),
        "how long the end of `async with` waits for the leave to spread",
    ] = 5.0
    handle_signals: Annotated[
        bool,
        Switch(core=False),
        "SIGINT and SIGTERM end the node's block, so that it leaves the pool, and the program "
        "goes on after it. Another signal cuts the leave short. Only in the main thread",
    ] = False

    protocol_version: Annotated[
        int, Count(1, 5), "memberlist's protocol version that this node speaks"
    ] = 2
    delegate_protocol_min: Annotated[
        int, Count(0, 255), "oldest version of the application's protocol that it understands"
    ] = 0
    delegate_protocol_max: Annotated[
        int, Count(0, 255), "newest version of the application's protocol that it understands"
    ] = 0
    delegate_protocol_version: Annotated[
        int, Count(0, 255), "version of the application's protocol that it speaks"
    ] = 0
    tcp_timeout: Annotated[
        float, Seconds(0.001, HOUR), "how long one exchange over TCP may take"
    ] = 10.0
    indirect_checks: Annotated[
        int, Count(0, 64), "members asked to ping one that did not answer"
    ] = 3
    retransmit_mult: Annotated[
        int,
        Count(0, 1000),
        "how often each message is sent: this number, multiplied by ceil(log10(members + 1))",
    ] = 4
    suspicion_mult: Annotated[
        int,
        Count(1, 34),
        "a suspect is marked as failed after at least this many probe intervals, times "
        "log10(members)",
    ] = 4
    suspicion_max_timeout_mult: Annotated[
        int,
        Count(1, 1000),
        "how many times longer that takes while no other member confirms the suspicion",
    ] = 6
    push_pull_interval: Annotated[
        float,
        Seconds(0, DAY),
        "time between two exchanges of the whole state with a random member; longer in pools of "
        "more than 32; 0: never",
    ] = 30.0
    probe_interval: Annotated[float, Seconds(0.001, HOUR), "time between two probes"] = 1.0
    probe_timeout: Annotated[
        float, Seconds(0.001, HOUR), "how long a probe waits before it asks other members to ping"
    ] = 0.5
    disable_tcp_pings: Annotated[
        bool, Switch(), "do not try TCP when a member does not answer over UDP"
    ] = False
    awareness_max_multiplier: Annotated[
        int,
        Count(1, 1000),
        "an unhealthy node lengthens its probe interval by at most this factor",
    ] = 8
    gossip_nodes: Annotated[
        int, Count(0, 64), "members that each gossip round is sent to; 0: no gossip rounds"
    ] = 3
    gossip_interval: Annotated[
        float, Seconds(0, HOUR), "time between two gossip rounds; 0: none"
    ] = 0.2
    early_gossip: Annotated[
        bool,
        Switch(),
        "pass news on at once. If it is off, news waits for the next gossip round, as with Serf: "
        "all members know later",
    ] = True
    gossip_to_the_dead_time: Annotated[
        float,
        Seconds(0, YEAR),
        ("how long a failed member still gets gossip, and stays in the table"),
    ] = 30.0
    gossip_verify_incoming: Annotated[
        bool, Switch(), "with a key: refuse what is not encrypted"
    ] = True
    gossip_verify_outgoing: Annotated[
        bool,
        Switch(),
        ("with a key: encrypt what is sent. Turn both off while you give a key to a running pool"),
    ] = True
    enable_compression: Annotated[
        bool | None,
        Switch(optional=True),
        "compress what is sent; None: over TCP only. Compressed packets are shorter, not fewer, "
        "and cost both sides processor time: use it where bandwidth is expensive",
    ] = None
    udp_buffer_size: Annotated[
        int, Count(508, 65507), "largest packet that this node makes, in bytes"
    ] = 1400
    dead_node_reclaim_time: Annotated[
        float,
        Seconds(0, YEAR),
        "after this time another address may take the name of a failed member; 0: never",
    ] = 0.0
    require_node_names: Annotated[
        bool, Switch(core=False), "refuse seeds that do not say the name of their node"
    ] = False
    skip_inbound_label_check: Annotated[
        bool,
        Switch(),
        "accept packets without the label, for use behind a proxy that checks and removes it",
    ] = False
    cidrs_allowed: Annotated[
        Sequence[str] | None,
        Checked(_checks.networks_problem),
        "networks in which members may be, such as 10.0.0.0/8; None: all",
    ] = None

    name_rule: Annotated[
        NameRule,
        Choice(get_args(NameRule), core=True),
        "'serf' accepts only names of 1 to 128 characters of `A-Z a-z 0-9 - .`; 'any' accepts all",
    ] = "any"
    max_members: Annotated[
        int, Count(1, 1 << 20), "members that a node knows at most; further ones are ignored"
    ] = 65536
    new_names_per_packet: Annotated[
        int,
        Count(1, 1024),
        ("new members accepted from one packet, against floods of invented names"),
    ] = 64
    event_buffer: Annotated[
        int,
        Count(1, 1 << 20, core=False),
        "messages that wait for a slow reader of events; then the oldest are dropped",
    ] = 4096
    report_pings: Annotated[bool, Switch(), "publish `PingCompleted` for each answered probe"] = (
        False
    )

    heal_interval: Annotated[
        float,
        Seconds(0, DAY),
        "mean time between attempts to reconnect to failed members and missing seeds, so that a "
        "partition heals (jitter 50 %); 0: never",
    ] = 30.0
    heal_time: Annotated[
        float, Seconds(0, YEAR), "how long a node keeps trying to reconnect to a failed member"
    ] = 86400.0
    crash_evidence: Annotated[
        bool,
        Switch(),
        "mark a crashed process as failed within a tenth of a second, since its system refuses "
        "packets and connections. Each node keeps about six idle connections",
    ] = True
    silence_timeout: Annotated[
        float | None,
        Seconds(0, HOUR, core=False, optional=True),
        "a member that answers nobody for this long is `silent`, and gets no work until it "
        "answers. Costs 3.4 packets a second. None: two fifths of `probe_timeout`, but at least "
        "0.08 s; 0: members are never silent",
    ] = None

    aead: Annotated[
        AeadChoice,
        Choice(get_args(AeadChoice)),
        "what encrypts: 'evp' calls the OpenSSL of the interpreter, or the system's, without the "
        "GIL; 'cryptography' needs the GIL for each packet; 'auto' takes the first that works, and "
        "`Stats.aead` says which one that is",
    ] = "auto"
    driver: Annotated[
        DriverChoice,
        Choice(get_args(DriverChoice)),
        "'thread' handles packets on a thread of its own that needs no GIL, so that the node "
        "answers while the interpreter is busy; 'asyncio' does it on the event loop. Streams, "
        "events and all calls stay on the event loop with both. 'auto' is 'thread', but 'asyncio' "
        "where a thread is no help: for packets that are encrypted with the GIL (`aead`), where "
        "gevent has replaced threads, and from the 65th node of a process on; `Stats.driver` says "
        "which one it is",
    ] = "auto"
    loop_lag_bound: Annotated[
        float,
        Seconds(0, HOUR, core=False),
        "publish `LoopLagged` if the event loop was late by more than this; 0: never",
    ] = 0.5
    app_stall_timeout: Annotated[
        float | None,
        Seconds(0, DAY, core=False, optional=True),
        "with the thread driver: if the event loop is blocked for this long, the node stops "
        "answering until it runs again, so that a hanging program fails in its pool. 0: it "
        "always answers. None: 60 s with driver='auto', 0 with 'thread'. With driver='asyncio' a "
        "node cannot answer while its loop is blocked",
    ] = None
    trace_file: Annotated[
        str | PurePath | None,
        Checked(_checks.path_problem),
        "write every packet to this file, as a line of JSON that `gossip decode` would print; only "
        "its owner can read it, and with `<file>.1`, its older half, it grows to 64 MiB at most",
    ] = None
    trace_payloads: Annotated[
        bool,
        Switch(core=False),
        "also write payloads of applications and metadata to `trace_file`; keys are never written",
    ] = False

    def __post_init__(self) -> None:
        problems = _settings.problems(self, self._faults())
        if problems:
            raise ConfigError(problems)
        # Frozen means frozen: nothing the caller still holds may change what was checked.
        object.__setattr__(self, "seeds", tuple(self.seeds))
        object.__setattr__(self, "meta", bytes(self.meta))
        if self.key is not None and not isinstance(self.key, str | bytes):
            object.__setattr__(self, "key", given_keys(self.key))
        if self.cidrs_allowed is not None:
            object.__setattr__(self, "cidrs_allowed", tuple(self.cidrs_allowed))
        if self.app_stall_timeout is None:
            patience = APP_STALL_DEFAULT if self.driver == "auto" else 0.0
            object.__setattr__(self, "app_stall_timeout", patience)

    def _faults(self) -> Iterator[Fault]:
        """Faults that involve several settings. They are checked last, when each setting has the
        right type.
        """
        if self._sound("name", "name_rule") and self.name is not None:
            problem = _checks.name_problem(self.name, self.name_rule)
            if problem is not None:
                yield {"name_rule"}, "name", problem
        probes = self._sound("probe_timeout", "probe_interval")
        if probes and self.probe_timeout > self.probe_interval:
            yield {"probe_interval"}, "probe_timeout", "must not exceed probe_interval"
        patience = self.app_stall_timeout
        if self._sound("app_stall_timeout") and patience and patience < APP_STALL_LEAST:
            yield set(), "app_stall_timeout", f"must be 0 or at least {APP_STALL_LEAST} seconds"
        delegate = ("delegate_protocol_min", "delegate_protocol_max", "delegate_protocol_version")
        if self._sound(*delegate):
            low, high = self.delegate_protocol_min, self.delegate_protocol_max
            if not low <= self.delegate_protocol_version <= high:
                text = "must be from delegate_protocol_min to delegate_protocol_max"
                yield set(delegate), "delegate_protocol_version", text
        if self.trace_payloads is True and self.trace_file is None:
            yield {"trace_file"}, "trace_payloads", "give trace_file as well"
        if self.key is not None and self.key_file is not None:
            yield {"key"}, "key_file", "give either key or key_file, not both"
        if self.plaintext is True and not (self.key is None and self.key_file is None):
            yield {"key", "key_file"}, "plaintext", "a key is given as well; remove one of the two"

    def _sound(self, *names: str) -> bool:
        return _settings.sound(self, *names)

    @classmethod
    def lan(cls, **given: Unpack[ConfigFields]) -> Self:
        """memberlist's profile for one data centre. These are the defaults."""
        return cls(**given)

    @classmethod
    def wan(cls, **given: Unpack[ConfigFields]) -> Self:
        """memberlist's profile for links between data centres: slower and more patient."""
        fields: ConfigFields = {**WAN, **given}
        return cls(**fields)

    @classmethod
    def local(cls, **given: Unpack[ConfigFields]) -> Self:
        """memberlist's profile for nodes on one machine: quicker."""
        fields: ConfigFields = {**LOCAL, **given}
        return cls(**fields)

    @property
    def bind_address(self) -> Address:
        return Address.parse(split_bind(self.bind)[0])

    @property
    def bind_or_free(self) -> bool:
        """Whether the node takes a free port if another process has that of `bind`."""
        return isinstance(self.bind, Default) or split_bind(bind_at(self.bind, DEFAULT_PORT))[1]

    @property
    def advertise_address(self) -> Address | None:
        """The address to advertise; port 0 stands for the bound port. None: the bound address."""
        return None if self.advertise is None else Address.parse(self.advertise, default_port=0)

    @property
    def networks(self) -> list[tuple[bytes, int]] | None:
        """`cidrs_allowed` as (address bytes, prefix length); None when everything is allowed."""
        if not self.cidrs_allowed:
            return None
        networks = [ipaddress.ip_network(cidr, strict=False) for cidr in self.cidrs_allowed]
        return [(network.network_address.packed, network.prefixlen) for network in networks]

    def settings(self) -> dict[str, int]:
        """The settings that the core needs: durations in nanoseconds, switches as 0 or 1."""
        settings = _settings.for_the_core(self, _settings.declared(Config))
        settings["ask_accept_member"] = int(self.accept_member is not None)
        silence = self.silence_timeout
        if silence is None:
            silence = max(SILENCE_PART * self.probe_timeout, SILENCE_LEAST)
        settings["silence_timeout_ns"] = round(silence * 1_000_000_000)
        return settings
