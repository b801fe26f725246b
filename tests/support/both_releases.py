"""For programs that also run with a release which has no `gossip.Entries`, and takes a dict."""

import re

import gossip


def entries_of(key, value, initial=()):
    """Returns the mapping that the functions use, and the options that declare it."""
    if hasattr(gossip, "Entries"):
        entries = gossip.Entries[key, value](initial)
        return entries, {"handover": entries}
    entries = dict(initial)
    return entries, {"handover": entries, "handover_type": dict[key, value]}


def local(entries):
    """The worker's part, for the test's own use."""
    return entries if isinstance(entries, dict) else entries.local


def with_plain_dict(source):
    """A program as it was before the step of the upgrade."""
    source, count = re.subn(r" = gossip\.Entries(\[.*\])\(\)", r": dict\1 = {}", source)
    assert count == 1, source
    return source
