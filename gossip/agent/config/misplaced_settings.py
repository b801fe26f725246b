"""Refuses settings below `[tags]`, where all members could read a secret. No error has a value."""

from __future__ import annotations

import re
from collections.abc import Mapping

from gossip.agent.config.diagnostics import Diagnostics
from gossip.agent.config.files import ConfigFile
from gossip.agent.settings import ALL

_COMMON_TAGS = {
    *("name", "datacenter", "label", "profile", "store", "state", "http", "dns", "rpc_addr"),
    *("meta", "driver", "transport", "topics", "identity", "failover", "zone"),
}
_UNLIKELY_TAGS = {*ALL, "encrypt", "encrypt_key"} - _COMMON_TAGS

_TAGS_HEADER = re.compile(r"^[ \t]*\[[ \t]*tags[ \t]*\]", re.MULTILINE)


def refuse_settings_below_tags(file: ConfigFile, diagnostics: Diagnostics) -> None:
    tags = None if file.is_foreign else file.values.get("tags")
    if isinstance(tags, Mapping) and (header := _TAGS_HEADER.search(file.text)):
        for name in sorted(tags.keys() & _UNLIKELY_TAGS):
            diagnostics.refuse(
                _locate(file, name, rf"^[ \t]*{name}\b", header.end()),
                f"{name} is below [tags], so it would be a tag, which all members can read: move "
                "it above [tags]. If you mean a tag, write tags = { ... }",
            )


def _locate(file: ConfigFile, key: str, pattern: str, offset: int = 0) -> str:
    """Like `file.locate(key)`, but prefers the line of `pattern`, as a key may occur repeatedly."""
    if found := re.compile(pattern, re.MULTILINE).search(file.text, offset):
        line = file.text.count("\n", 0, found.start()) + 1
        return f"{file.path}, line {line}"
    return file.locate(key)
