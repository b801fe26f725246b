"""Units of virtual time, and the presets (protocol §24) in the form of the core's settings."""

from __future__ import annotations

from gossip import Config, NodeConfig

MICROSECOND = 1_000
MILLISECOND = 1_000_000
SECOND = 1_000_000_000

# A clock that begins at nought would hide a core that takes nought for "never".
EPOCH = 1_000 * SECOND

LAN: dict[str, int] = {
    **Config.lan().settings(),
    "max_members": 100_000,
    "new_names_per_packet": 1_000,
}

# What the papers vary and memberlist fixes: these need not be given.
TRIALS = {
    "suspicion_k",
    "buddy_system",
    "nack_percent",
    "scale_probe",
    "notice_stalls",
    "watches",
    "ask_claimed",
    "last_call",
}

SERF_VERSIONS: dict[str, int] = {
    name: number
    for name, number in NodeConfig().settings().items()
    if name.startswith("delegate_protocol_")
}

SERF: dict[str, int] = NodeConfig().serf_settings()


def lan(**changes: int) -> dict[str, int]:
    """The LAN preset with some settings changed; an unknown name is a mistake of the test."""
    unknown = changes.keys() - LAN.keys() - TRIALS
    assert not unknown, f"no such setting: {sorted(unknown)}"
    return LAN | changes


def serf(**changes: int) -> dict[str, int]:
    """Serf's defaults with some settings changed; an unknown name is a mistake of the test."""
    unknown = changes.keys() - SERF.keys()
    assert not unknown, f"no such setting: {sorted(unknown)}"
    return SERF | changes
