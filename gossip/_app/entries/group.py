"""The functions whose keys have the same owners, and their entries."""

from __future__ import annotations

from collections.abc import Iterable

from gossip._app.context import AppContext
from gossip._app.entries.entries import Entries
from gossip._app.entries.expiry import Expiry
from gossip._app.entries.gate import Gate
from gossip._app.functions.spec import FunctionSpec


class Group:
    """The functions that share a `handover` dict, or one function without any.

    Attributes:
        running: how many calls run for each key.
        gate: None unless the entries are in a store.
        expire_after: the longest that one of the functions declares.
        expiry: None if the entries do not expire, or are in a store.
    """

    def __init__(self, app: AppContext, specs: list[FunctionSpec]) -> None:
        self.names = [spec.name for spec in specs]
        self.has_dict = specs[0].handover is not None
        values = {} if specs[0].handover is None else specs[0].handover
        codec = max((spec.entry_type for spec in specs), key=lambda each: each.rank).codec
        self.entries = Entries(app, self.names[0], values, codec)
        self.running: dict[bytes, int] = {}
        self.gate: Gate | None = None
        self.sent = 0
        self.expire_after = max(filter(None, (spec.expire_after for spec in specs)), default=None)
        self.expiry = None
        if self.expire_after and app.serve and app.store is None:
            self.expiry = Expiry(app, self.entries, self.expire_after, self.running)


def group_with(names: list[str], groups: Iterable[Group]) -> Group | None:
    """The group that a peer means. Its version of the program may have other functions."""
    return next((each for each in groups if {*names} & {*each.names}), None)
