"""Builds a catalog once, for readers that have no running `CatalogTracker`. No I/O."""

from __future__ import annotations

from collections.abc import Iterable

from gossip.catalog.external_nodes import EXTERNAL, ExternalRecords
from gossip.catalog.records import CHECK, SERVICE
from gossip.catalog.table import Catalog
from gossip.members import Member, Status
from gossip.records import Record, RecordChanged


def build_catalog(members: Iterable[Member], records: Iterable[Record]) -> Catalog:
    """records: the members' records under `CHECK` and `SERVICE`, and the shared records under
    `EXTERNAL`. Others are ignored."""
    catalog = Catalog()
    present = {each.name: each for each in members if each.status is not Status.LEFT}
    external = ExternalRecords()
    for record in records:
        if record.owner in present:
            catalog.put_member(present[record.owner])
            for prefix in filter(record.key.startswith, (CHECK, SERVICE)):
                catalog.learn(prefix, RecordChanged(record))
        elif not record.owner and record.key.startswith(EXTERNAL):
            for prefix, change in external.read(RecordChanged(record)):
                if isinstance(change, RecordChanged) and change.record.owner not in present:
                    catalog.learn(prefix, change)
    return catalog
