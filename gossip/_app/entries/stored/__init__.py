"""Keeps the entries of `handover` dicts in the store. It is imported only if the node has one.

docs/internals/protocol/app.md specifies it, under "Entries in a store". Begin with `cache.py`.

* `group.py` runs the calls of one dict, and `groups.py` has what all dicts of an app share.
* `stored_dict.py` puts together `cache.py`, `loader.py` and `storeless.py`.
* `release.py` gives up keys, and `outside.py` saves what no call for its key has changed.
* `scans.py` finds the keys of this member, and `scanner.py` scans the store for several members.
* `rows.py` has the format of a row, `spaces.py` finds the rows, and `deletions.py` notices when a
  command has deleted some.
* `writers.py` notices the writes of workers outside the pool, and `unsaved.py` tells the listeners
  of topics about calls that were not saved.
"""
