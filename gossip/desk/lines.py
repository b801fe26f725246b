"""How events look: one line for a reader, one JSON object for a machine. Prints nothing itself.

In JSON an event is `{"event": "member_joined", ...}` with the fields of its class; an address is
"host:port", and bytes are {"$hex": "...", "$text": "..."}, the second only where they are text.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum
from typing import Any

import gossip
from gossip._plain import Plain, text_in
from gossip._serf.tags import decode_tags
from gossip._text import printable
from gossip.consul import read_event

Json = str | int | float | bool | None | dict[str, "Json"] | list["Json"]

_SHOWN_MAX = 60
_SERF_TAGS = b"\xff"


def to_json(value: object) -> Json:
    """A value of the public interface as JSON."""
    match value:
        case gossip.Address() | Enum():
            return str(value)
        case bytes():
            text = text_in(value)
            told: dict[str, Json] = {} if text is None else {"$text": text}
            return {"$hex": value.hex()} | told
        case None | bool() | int() | float() | str():
            return value
        case Mapping():
            return {str(key): to_json(item) for key, item in value.items()}
        case tuple() | list():
            return [to_json(item) for item in value]
    if not isinstance(value, Plain):
        raise TypeError(f"{type(value).__name__} has no JSON form")
    return {name: to_json(each) for name, each in value._shown().items()}


def event_to_json(event: gossip.Event) -> dict[str, Json]:
    """An event as one JSON object."""
    name = re.sub(r"(?<!^)(?=[A-Z])", "_", type(event).__name__).lower()
    body = to_json(event)
    assert isinstance(body, dict)
    return {"event": name, **body}


def text_of(payload: bytes) -> str:
    """Bytes for a reader: text in quotes, others in hexadecimal; cut off where they are long."""
    text = text_in(payload)
    if text is None:
        shown, whole = payload[:_SHOWN_MAX].hex(" "), len(payload) <= _SHOWN_MAX
    else:
        shown, whole = f"'{text[:_SHOWN_MAX]}'", len(text) <= _SHOWN_MAX
    return shown if whole else f"{shown}... ({len(payload)} bytes)"


def place_of(member: Mapping[str, Any]) -> str:
    """Where a member is and what it says of itself: tags, also those of a Serf member that a bare
    memberlist sees, or metadata."""
    meta = _bytes_of(member.get("meta", ""))
    serf = meta[:1] == _SERF_TAGS
    tags = member["tags"] or (decode_tags(meta) if serf else {})
    told = " ".join(f"{tag}={text}" for tag, text in sorted(tags.items()))
    if not told and meta and not serf:
        told = f"meta {text_of(meta)}"
    return f"{member['name']} at {member['address']}" + (f", {told}" if told else "")


def _bytes_of(value: Any) -> bytes:
    """What `as_dict` made of some bytes."""
    return value.encode() if isinstance(value, str) else bytes.fromhex(value["$hex"])


def event_to_line(event: gossip.Event) -> str:
    """An event as one line, verb first."""
    return line_of(event.as_dict())


def line_of(event: Mapping[str, Any]) -> str:
    """The same for what `event.as_dict()` returned, here or in another process."""
    verb, told = _told(event)
    return printable(f"{verb:<10} {told}")


def _told(event: Mapping[str, Any]) -> tuple[str, str]:
    """What happened, in a word, and to whom."""
    member = event.get("member")
    name = member["name"] if isinstance(member, Mapping) else ""
    payload = _bytes_of(event.get("payload", ""))
    match event["event"]:
        case "members_snapshot":
            members = event["members"]
            rows = ", ".join(f"{each['name']} ({each['status']})" for each in members)
            return "members", f"{len(members)}: {rows}"
        case "events_lost":
            return "lost", f"{event['count']} events; what follows is the present state"
        case "member_joined":
            return "joined", place_of(event["member"])
        case "pool_joined":
            return "met", f"{name}, the first other member"
        case "member_updated":
            return "updated", place_of(event["member"])
        case "member_silent":
            return "silent", f"{name}, says {event['by']}"
        case "member_answers":
            return "answers", name
        case "member_suspected":
            return "suspected", f"{name}, by {event['by']}"
        case "suspicion_confirmed":
            return "confirmed", f"{name}'s suspicion, by {event['by']}"
        case "member_refuted":
            return "refuted", f"{name} is alive (incarnation {event['member']['incarnation']})"
        case "member_failed" if not event["by"]:
            return "failed", name  # Serf's agents say no more
        case "member_failed":
            spent = f"{event['suspect_for']:.1f} s suspect, {event['confirmations']} confirmations"
            return "failed", f"{name}, by {event['by']} ({spent})"
        case "member_left":
            return "left", name
        case "member_reaped":
            return "reaped", name
        case "user_event":
            fired = read_event(gossip.UserEvent(event["name"], payload, event["ltime"], False))
            payload = payload if fired is None else fired.payload
            return "event", f"{event['name']} {text_of(payload)} (time {event['ltime']})"
        case "query_received":
            by = f" from {event['source']}" if event.get("source") else ""
            return "query", f"{event['name']} {text_of(payload)}{by} (time {event['ltime']})"
        case "name_conflict":
            there = event["existing"]
            return (
                "conflict",
                f"{event['address']} uses the name of {there['name']} at {there['address']}",
            )
        case "partition_healed":
            missing = ", ".join(sorted({*event["lost"]} - {*event["regained"]})) or "none"
            return "healed", f"{', '.join(event['regained'])}; still lost: {missing}"
        case "isolated":
            return "isolated", f"this node has heard from no member for {event['silent_for']:.1f} s"
        case "isolation_ended":
            spent = f"{event['isolated_for']:.1f} s"
            return "reached", f"this node hears from others again, after {spent}"
        case "message_received":
            way = "stream" if event["reliable"] else "packet"
            by = event["member"] or event["source"] or "unknown"
            return "message", f"{text_of(payload)} ({way} from {by})"
        case "state_received":
            return "state", f"{len(payload)} bytes{' with a join' if event['join'] else ''}"
        case "loop_lagged":
            return "lagged", f"the event loop was {event['seconds']:.2f} s late"
        case "ping_completed":
            return "pinged", f"{name} in {event['rtt'] * 1000:.1f} ms"
    # A newer agent may tell of more.
    said = (f"{key}={value}" for key, value in event.items() if key != "event")
    return event["event"].replace("_", " "), " ".join(said)
