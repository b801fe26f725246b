"""Drops steps, and then fields of their bodies, for as long as a difference still shows."""

import time

NEEDED_FIELDS = "Name", "Node", "LockDelay"
"""Without one of these fields, a step would meet an accepted difference or depend on timing."""


def is_same_fault(one, other):
    if other is None or not other.steps:  # without steps, the pools differed after their reset
        return False
    if (one.rule, one.read) != (other.rule, other.read):
        return False
    return one.read is not None or one.steps[-1].path == other.steps[-1].path


async def shrink(difference, replay, seconds):
    """Returns the difference with the fewest steps that it finds in this time.

    replay: plays a list of steps, and returns their first difference or None.
    """
    deadline = time.monotonic() + seconds
    best = difference

    async def still_fails(steps):
        nonlocal best
        if time.monotonic() < deadline and is_same_fault(best, found := await replay(steps)):
            best = found
            return True
        return False

    size = len(best.steps) - 1
    while size > 0:
        at = 0
        while at + size < len(best.steps):
            if not await still_fails(best.steps[:at] + best.steps[at + size :]):
                at += size
        size = min(size // 2, len(best.steps) - 1)
    for at, step in enumerate(best.steps):
        for field in step.body if isinstance(step.body, dict) else ():
            if at < len(best.steps) and field not in NEEDED_FIELDS:
                steps = best.steps.copy()
                body = {name: each for name, each in steps[at].body.items() if name != field}
                steps[at] = step._replace(body=body)
                await still_fails(steps)
    return best
