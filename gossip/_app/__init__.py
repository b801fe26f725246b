"""`gossip.App`: what the workers of one program share.

* `app.py` has the public class, `registry.py` its declarations, and `running.py` one run on a node.
  `late.py` adds declarations to a run, and `report.py` describes a run for `gossip app`.
* `feature.py` is the interface of everything that an app can declare. All features use
  `context.py`, `messages.py`, `metrics.py` and `limits.py`.
* The features are `functions/` with its `entries/`, `cache/`, `presence/`, `jobs/`, `tasks/`, and
  `rate_limit/` with `_native/limiter.pyx`.
* `ownership/` gives each key an owner, and `peers/` watches the sessions with other members.
* `execution/` runs the user's code, and `values/` turns values into bytes. `enums.py` finds the
  peers that would misread some.
"""
