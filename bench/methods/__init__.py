"""Times every public method of a node, a ring, the state, `Services`, a topic and an app, async and
blocking, in two pools of which one is a hundred times as large. `python -m bench.methods` prints
the times, and `python -m bench -k methods` is their gate.

The large pool has 10,000 members with a service each, and 100,000 records. Its app has 10,000
cached values, keys of a limit and entries of a presence. The members exist only as messages, except
for one real peer.

A call's time is the processor time of the whole process, so it bounds how long the loop is held.
Of nine calls, the fastest counts. Before each, a member and two records change, so that no call is
answered by a cache that a running pool would not have.

A method *grows* if it takes more than twice as long in the large pool, plus 0.15 ms for copying a
list of the members. It is *slow* if it takes more than 2 ms there. Both fail, unless `GROWS` or
`LONG` in rows.py gives the reason. So does a public method without a row.
"""
