"""Formats events as lines of text or as JSON objects. No I/O.

In JSON an event is `{"event": "member_joined", ...}` with the fields of its class. An address is
"host:port". Bytes are {"$hex": "...", "$text": "..."}, with `$text` only if they are valid text.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum
from typing import Any

import gossip
from gossip._admin.reports import status_of_json
from gossip._serf.tags import decode_tags
from gossip._util.jsonable import Jsonable, decode_printable, json_fields
from gossip._util.text import printable
from gossip.consul import read_event

Json = str | int | float | bool | None | dict[str, "Json"] | list["Json"]

_SHOWN_MAX = 60
_SERF_TAGS = b"\xff"


def to_json(value: object) -> Json:
    """Converts a value of the public API to JSON."""
    match value:
        case gossip.Address() | Enum():
            return str(value)
        case bytes():
            text = decode_printable(value)
            detail: dict[str, Json] = {} if text is None else {"$text": text}
            return {"$hex": value.hex()} | detail
        case None | bool() | int() | float() | str():
            return value
        case Mapping():
            return {str(key): to_json(item) for key, item in value.items()}
        case tuple() | list():
            return [to_json(item) for item in value]
    if not isinstance(value, Jsonable):
        raise TypeError(f"{type(value).__name__} has no JSON form")
    return {name: to_json(each) for name, each in json_fields(value).items()}


def event_to_json(event: gossip.Event) -> dict[str, Json]:
    """An event as one JSON object."""
    name = re.sub(r"(?<!^)(?=[A-Z])", "_", type(event).__name__).lower()
    body = to_json(event)
    assert isinstance(body, dict)
    return {"event": name, **body}


def format_payload(payload: bytes) -> str:
    """Formats bytes as quoted text or as hexadecimal, truncated if long."""
    text = decode_printable(payload)
    if text is None:
        shown, whole = payload[:_SHOWN_MAX].hex(" "), len(payload) <= _SHOWN_MAX
    else:
        shown, whole = f"'{text[:_SHOWN_MAX]}'", len(text) <= _SHOWN_MAX
    return shown if whole else f"{shown}... ({len(payload)} bytes)"


def format_member(member: Mapping[str, Any]) -> str:
    """Formats a member's name and address with its tags, or else its metadata.

    Also decodes the tags of a Serf member as seen by a plain memberlist.
    """
    meta = _decode_bytes(member.get("meta", ""))
    serf = meta[:1] == _SERF_TAGS
    tags = member["tags"] or (decode_tags(meta) if serf else {})
    detail = " ".join(f"{tag}={text}" for tag, text in sorted(tags.items()))
    if not detail and meta and not serf:
        detail = f"meta {format_payload(meta)}"
    return f"{member['name']} at {member['address']}" + (f", {detail}" if detail else "")


def _decode_bytes(value: Any) -> bytes:
    """Decodes bytes that `as_dict` has encoded."""
    return value.encode() if isinstance(value, str) else bytes.fromhex(value["$hex"])


def event_to_line(event: gossip.Event) -> str:
    """An event as one line, verb first."""
    return format_event_dict(event.as_dict())


def format_event_dict(event: Mapping[str, Any]) -> str:
    """Formats the result of `event.as_dict()` as one line, verb first."""
    verb, detail = _describe(event)
    return printable(f"{verb:<10} {detail}")


def _describe(event: Mapping[str, Any]) -> tuple[str, str]:
    """Returns the verb and the details of an event's line."""
    member = event.get("member")
    name = member["name"] if isinstance(member, Mapping) else ""
    payload = _decode_bytes(event.get("payload", ""))
    match event["event"]:
        case "members_snapshot":
            members = event["members"]
            rows = ", ".join(f"{each['name']} ({status_of_json(each)})" for each in members)
            return "members", f"{len(members)}: {rows}"
        case "events_lost":
            return "lost", f"{event['count']} events; what follows is the present state"
        case "member_joined":
            return "joined", format_member(event["member"])
        case "pool_joined":
            return "met", f"{name}, the first other member"
        case "member_updated":
            return "updated", format_member(event["member"])
        case "member_silent":
            return "silent", f"{name}, says {event['by']}"
        case "member_answers":
            return "answers", name
        case "stability_changed":
            return "unstable" if "unstable" in event["member"] else "stable", name
        case "member_suspected":
            return "suspected", f"{name}, by {event['by']}"
        case "suspicion_confirmed":
            return "confirmed", f"{name}'s suspicion, by {event['by']}"
        case "member_refuted":
            status = status_of_json(event["member"])
            still = f", but still {status}" if status in ("silent", "unstable") else ""
            incarnation = event["member"]["incarnation"]
            return "refuted", f"{name} is alive{still} (incarnation {incarnation})"
        case "member_failed" if not event["by"]:
            return "failed", name  # Serf agents report no details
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
            return "event", f"{event['name']} {format_payload(payload)} (time {event['ltime']})"
        case "query_received":
            by = f" from {event['source']}" if event.get("source") else ""
            return "query", f"{event['name']} {format_payload(payload)}{by} (time {event['ltime']})"
        case "name_conflict":
            existing = event["existing"]
            return (
                "conflict",
                f"{event['address']} uses the name of {existing['name']} at {existing['address']}",
            )
        case "partition_healed":
            missing = ", ".join(sorted({*event["lost"]} - {*event["regained"]})) or "none"
            return "healed", f"{', '.join(event['regained'])}; still lost: {missing}"
        case "isolated":
            return "isolated", f"no member has answered this node for {event['silent_for']:.1f} s"
        case "isolation_ended":
            spent = f"{event['isolated_for']:.1f} s"
            return "reached", f"this node hears from others again, after {spent}"
        case "message_received":
            transport = "stream" if event["reliable"] else "packet"
            by = event["member"] or event["source"] or "unknown"
            return "message", f"{format_payload(payload)} ({transport} from {by})"
        case "state_received":
            return "state", f"{len(payload)} bytes{' with a join' if event['join'] else ''}"
        case "loop_lagged":
            return "lagged", f"the event loop was {event['seconds']:.2f} s late"
        case "ping_completed":
            return "pinged", f"{name} in {event['rtt'] * 1000:.1f} ms"
    # An unknown event, from a newer agent.
    fields = (f"{key}={value}" for key, value in event.items() if key != "event")
    return event["event"].replace("_", " "), " ".join(fields)
