"""Keeps the entries of `handover` dicts in the store. It is imported only if the node has one.

docs/internals/protocol/app.md specifies it, under "Entries in a store". Begin with `cache.py`.
"""
