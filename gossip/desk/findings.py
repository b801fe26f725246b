"""What is wrong with a node and its ways to others, and the line that mends it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from shlex import quote

from gossip._plain import Plain
from gossip._text import counted
from gossip.desk.reports import Checkup, Path
from gossip.members import Address

CODES = (
    *("members", "udp-out", "udp-in", "tcp-out", "tcp-in", "key", "label", "kind", "name"),
    *("advertise", "mtu", "clock", "buffer", "late", "keys", "files", "disk", "key-file", "cert"),
)
CLOCK_WARNS, CLOCK_FAILS = 5.0, 3600.0
LATE_TIMES, HEALTH_WARNS = 3, 3
LEVELS = ("FAIL", "WARN", "OVER")


@dataclass(frozen=True, slots=True)
class Finding(Plain):
    """One thing that is wrong.

    code: the same in all releases. line: a command that mends it; run it at the node `at`. level:
    `FAIL`, `WARN`, or `OVER` for what is mended.
    """

    code: str
    text: str
    at: str = ""
    line: str = ""
    level: str = "FAIL"


def diagnose(found: Checkup) -> Iterator[Finding]:
    """The faults of a node, the worst first."""
    faults = [*missing(found), *obstacles(found), *noticed(found), *narrow(found)]
    faults += clocks(found)
    yield from sorted(faults, key=lambda fault: LEVELS.index(fault.level))


def unknown(found: Checkup) -> set[str]:
    """The codes that nothing is known about."""
    codes = set()
    if not found.paths:
        codes |= {"udp-out", "udp-in", "tcp-out", "advertise"}
    if not any(path.called for path in found.paths):
        codes.add("tcp-in")
    if not any(path.size for path in found.paths):
        codes.add("mtu")
    if all(path.ahead is None for path in found.paths):
        codes.add("clock")
    return codes


def obstacles(found: Checkup) -> Iterator[Finding]:
    """Why nodes do not reach each other: first wrong addresses, then what blocks the other
    paths."""
    noticed = {each.where: each.text for each in found.problems if each.code == "advertise"}
    own = "" if any(path.back for path in found.paths) else noticed.get(found.name, "")
    if found.paths and not (own or found.local or any(path.back for path in found.paths)):
        own = (
            f"no member reaches this node at {found.address}: no interface here has that address; "
        )
        own += "set --advertise, or forward this port to it, UDP and TCP"
    if own:
        yield Finding("advertise", own)
        return
    sound = []
    for path in found.paths:
        if path.address == found.address:
            text = f"{path.name} and this node advertise the same address, {path.address}"
            yield Finding("advertise", f"{text}; set --advertise at both")
        elif not path.udp and path.name in noticed:
            yield Finding("advertise", noticed[path.name])
        else:
            sound.append(path)
    yield from blocked(replace(found, paths=tuple(sound)))


def blocked(found: Checkup) -> Iterator[Finding]:
    """Which paths are blocked, compared with those that are open."""
    name, own, paths = found.name, found.address, found.paths
    deaf = [path for path in paths if not path.udp and not path.back and path.tcp]
    if len(paths) > 1 and len(deaf) == len(paths):
        text = f"no UDP arrives from any of {len(paths)} members: the firewall here drops it"
        yield Finding("udp-in", text, name, opened("udp", own))
        return
    unheard = [path for path in paths if path.called not in ("", "connected")]
    everybody = len(unheard) > 1 and all(path in unheard for path in paths if path.called)
    if everybody:
        text = f"no TCP arrives from any of {len(unheard)} members: the firewall here drops it"
        yield Finding("tcp-in", text, name, opened("tcp", own))
    for path in paths:
        yield from blocked_to(path, name, own)
        if path in unheard and not everybody:
            text = f"TCP from {path.name} ({path.address.host}) to here fails: {path.called}"
            yield Finding("tcp-in", text, name, opened("tcp", own, path.address.host))


def blocked_to(path: Path, name: str, own: Address) -> Iterator[Finding]:
    there, place = path.name, f"{path.name} ({path.address.host})"
    if not (path.udp or path.back or path.tcp):
        yield Finding(
            "no-path", f"nothing passes between here and {place}: gossip why {quote(there)}"
        )
        return
    if not path.udp and path.back:
        text = f"UDP from here to {place} is lost; the other direction works"
        yield Finding("udp-out", text, there, opened("udp", path.address, own.host))
    elif not path.udp and path.others:
        text = f"UDP from {place} to here is lost, and perhaps the other way, too"
        yield Finding("udp-in", text, name, opened("udp", own, path.address.host))
    elif not path.udp:
        text = f"UDP to {place} is lost, or its answers are, and no other member reaches it"
        yield Finding("udp-out", text, there, opened("udp", path.address))
    if not path.tcp:
        text = f"TCP from here to {place} fails"
        source = path.source or own.host
        yield Finding("tcp-out", text, there, opened("tcp", path.address, source))


def opened(protocol: str, to: Address, source: str | None = None) -> str:
    """The rule that lets packets in at a node."""
    family = "ip6" if ":" in to.host else "ip"
    of = f"{family} saddr {source} " if source else ""
    return f"nft insert rule inet filter input {of}{protocol} dport {to.port} accept"


def missing(found: Checkup) -> Iterator[Finding]:
    """The members that have failed."""
    for problem in found.problems:
        if problem.code == "members":
            ask = f": gossip why {quote(problem.where)}" if problem.where else ""
            yield Finding("members", problem.text + ask)


def noticed(found: Checkup) -> Iterator[Finding]:
    """What the node has noticed by itself."""
    # Without any open path the others are to blame for the score, or the network.
    late = found.health >= HEALTH_WARNS and any(path.udp or path.tcp for path in found.paths)
    for problem in found.problems:
        if problem.code in ("key", "label", "kind"):
            yield Finding(problem.code, f"the node at {problem.where}: {problem.text}")
        elif problem.code == "over":
            yield Finding(problem.where, problem.text, level="OVER")
        elif problem.code == "name":
            yield Finding("name", f"{problem.where}: {problem.text}; give one another --name")
        elif problem.code == "keys":
            text = f"no majority for keys and locks: {problem.text}; see gossip recover --help"
            yield Finding("keys", text)
        elif problem.code == "files":
            text = f"{problem.text}; raise `ulimit -n`, or LimitNOFILE in the unit of systemd"
            yield Finding("files", text, level="WARN")
        elif problem.code == "clients":
            yield Finding("files", f"{problem.text}: see who they are with `ss -tp`")
        elif problem.code == "disk":
            yield Finding(
                "disk", f"{problem.where}: {problem.text}; free some space, or repair the disk"
            )
        elif problem.code == "key-file":
            text = f"{problem.where}: {problem.text}; see gossip keys"
            yield Finding("key-file", text, level="WARN")
        elif problem.code == "cert":
            text = f"the HTTP certificate, {problem.where}, {problem.text}"
            level = "FAIL" if problem.text.startswith("ended") else "WARN"
            yield Finding("cert", f"{text}: renew its file, then gossip reload", level=level)
        elif problem.code in ("topics", "task"):
            yield Finding(problem.code, problem.text)
        elif problem.code == "buffer":
            line = "sysctl -w net.core.rmem_max=4194304   # and start the agent again"
            yield Finding("buffer", problem.text, found.name, line, "WARN")
        elif problem.code == "late" and problem.times >= LATE_TIMES:
            late = False
            text = f"{problem.text}, and {problem.times - 1} times before: it needs more CPU"
            yield Finding("late", text, level="WARN")
    if late:
        text = f"its health score is {found.health}: it answers late, or its network is bad"
        yield Finding("late", text, level="WARN")


def narrow(found: Checkup) -> Iterator[Finding]:
    """Paths on which large packets are lost."""
    for path in found.paths:
        if 0 < path.size < found.packet_size:
            text = f"packets of more than {path.size} bytes to {path.name} are lost"
            yield Finding(
                "mtu", f"{text}; set udp_buffer_size={path.size} everywhere", level="WARN"
            )


def clocks(found: Checkup) -> Iterator[Finding]:
    """Clocks that differ: that of this machine, if all others say so."""
    known = [(path, path.ahead) for path in found.paths if path.ahead is not None]
    wrong = [(path, ahead) for path, ahead in known if abs(ahead) >= CLOCK_WARNS]
    if len(wrong) > 1 and len(wrong) == len(known):
        ahead = -sorted(ahead for _, ahead in wrong)[len(wrong) // 2]
        yield wrong_clock(found.name, ahead)
        return
    for path, ahead in wrong:
        yield wrong_clock(path.name, ahead)


def wrong_clock(at: str, ahead: float) -> Finding:
    text = f"the clock of {at} is {abs(ahead):.0f} s {'ahead' if ahead > 0 else 'behind'}"
    level = "FAIL" if abs(ahead) >= CLOCK_FAILS else "WARN"
    return Finding("clock", text, at, "timedatectl set-ntp true", level)


def summary(found: Sequence[Finding]) -> str:
    """`1 failure, 2 warnings`."""
    levels = [each.level for each in found]
    said = [(levels.count("FAIL"), "failure"), (levels.count("WARN"), "warning")]
    return ", ".join(counted(number, what) for number, what in said if number) or "nothing is wrong"
