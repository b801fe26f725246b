"""Removes the accepted differences from HTTP responses, and describes the other differences."""

import json
import re
from uuid import UUID

from .accepted import Accepted

UUID_TEXT = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
ABSENT = "(absent)"


class Normalizer:
    """Makes the responses of one pool comparable."""

    def __init__(self, accepted, aliases):
        self._accepted = accepted
        self._aliases = aliases
        self._ignored = {field for each in accepted for field in each.fields}

    def __call__(self, path, reply, *, is_write=False):
        if (
            reply.status >= 400
            and isinstance(reply.body, str)
            and Accepted.ERRORS in self._accepted
        ):
            return {"status": "refused" if is_write else reply.status}
        result = {"status": reply.status, "body": self._clean(path, reply.body) or None}
        if path.startswith("event/list"):  # clients find their place in the list by its index
            high, low = divmod(UUID(reply.body[-1]["ID"]).int if reply.body else 1, 2**64)
            result["has the index of its last event"] = reply.index == high ^ low
        return result

    def _clean(self, path, value, field=""):
        if isinstance(value, dict):
            return self._clean_object(path, value, field)
        if isinstance(value, list):
            return self._clean_list(path, value, field)
        if isinstance(value, str) and UUID_TEXT.fullmatch(value) and Accepted.IDS in self._accepted:
            return self._aliases.get(value)
        return value

    def _clean_object(self, path, value, field):
        names = value.keys() - self._ignored
        if path.startswith("session/") and Accepted.SESSION_CHECKS in self._accepted:
            names.discard("Checks")
        if "CheckID" in names and Accepted.CHECK_TAGS in self._accepted:
            names.discard("ServiceTags")
        fields = {name: self._clean(path, value[name], name) for name in sorted(names)}
        is_map = field.endswith("Meta") or path.startswith("catalog/services")
        if is_map or Accepted.EMPTY_FIELDS not in self._accepted:
            return fields
        return {name: each for name, each in fields.items() if each}

    def _clean_list(self, path, value, field):
        items = [self._clean(path, each) for each in value]
        if Accepted.SERVERS in self._accepted and field == "Services":
            items = [each for each in items if each["ID"] != "consul"]
        is_ordered = field.endswith("Tags") or path.startswith(("kv/", "txn"))
        if is_ordered or Accepted.ORDER not in self._accepted:
            return items
        return sorted(items, key=repr)


def describe_difference(ours, consuls, where=""):
    """Says where and how two values first differ. Returns "" if they are equal."""
    if ours == consuls:
        return ""
    if isinstance(ours, dict) and isinstance(consuls, dict):
        pairs = {
            name: (ours.get(name, ABSENT), consuls.get(name, ABSENT)) for name in ours | consuls
        }
        texts = (describe_difference(*pair, f"{where}.{name}") for name, pair in pairs.items())
        return next(filter(None, texts))
    if isinstance(ours, list) and isinstance(consuls, list):
        added = [each for each in ours if each not in consuls]
        missing = [each for each in consuls if each not in ours]
        if len(added) == len(missing) == 1:
            return describe_difference(added[0], missing[0], f"{where}[]")
        if added or missing:
            return f"{where} adds {_shown(added)}, and lacks {_shown(missing)}"
    return f"{where} is {_shown(ours)}, but in Consul {_shown(consuls)}"


def _shown(value):
    return json.dumps(value)[:500]
