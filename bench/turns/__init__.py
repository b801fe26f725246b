"""Measures for how long each feature holds the event loop of its host.

A request of the host waits for a whole turn of the loop, so the figure is the longest turn, in the
processor time of the loop's thread. Each *scene* runs in a new process, with real peers and with
the log at INFO. It runs at a usual size and at ten times that, on asyncio, on uvloop and through
`gossip.blocking`, whose node has a loop of its own. Each of its steps is a row.

The goal is 2 ms at the usual size, and 5 ms at ten times that. It also holds for the time that
another thread keeps the GIL from the loop. On a slow machine, the goal grows with a *yardstick*: a
fixed piece of Python that takes about 1 ms on a 2 GHz core, and is timed around each step. A row
above the goal fails, unless reasons.py gives one of four reasons. Noise only adds time, so a scene
with such a row runs again, and the best figure of each row counts.

Garbage collections are shown apart, and have no gate: their length depends on all objects of the
host, and their moment on its settings.

    python -m bench.turns                  # all rows
    python -m bench.turns cache uvloop     # the scenes whose titles have all these words
    python -m bench -k turns               # the gate
    PYTHONPATH=RELEASE:. python -P -m bench.turns     # another release, installed in that folder
"""
