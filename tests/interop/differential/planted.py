"""Runs `gossip` with a bug that the comparison must find: `python planted.py BUG agent ...`."""

import sys

import gossip_command
from gossip.catalog import CHECKS, Catalog
from gossip.records import RecordDeleted

BUGS = {"stuck-index": ("index", "cache"), "missed-wake-up": ("watch",)}
"""The rules that may report each bug. Our cache trusts the index, and so hides the new result."""


def plant(bug):
    """Both bugs affect only the list of all checks, and only when a record is deleted."""
    learn = Catalog.learn

    def faulty_learn(catalog, prefix, change):
        index = catalog.index_of(CHECKS)
        learn(catalog, prefix, change)
        if isinstance(change, RecordDeleted):
            if bug == "stuck-index":
                catalog._indexes[CHECKS[0]][CHECKS[1]] = index
            else:
                catalog.touched.discard(CHECKS)

    Catalog.learn = faulty_learn


if __name__ == "__main__":
    plant(sys.argv.pop(1))
    gossip_command.main()
