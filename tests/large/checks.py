"""Finds the faults of one step. `before` and `after` have the dict of each worker, by its name."""

from collections import Counter, defaultdict

TIMEOUT_SHARE = 0.001  # of a step's calls: hundreds of workers saturate a machine's few cores


def wrong_counts(before, records, after, lost=()):
    """The results for a page must continue its count, and one worker must have the last of them.
    A call without a result may or may not count. The pages of `lost` may begin anew."""
    old_counts, new_counts = _counts(before), _counts(after)
    calls = Counter(each["page"] for each in records["called"])
    results = defaultdict(list)
    for each in records["returned"]:
        results[each["page"]].append(each["count"])
    for page in sorted({*old_counts, *new_counts, *calls}):
        old, new = max(old_counts[page], default=0), max(new_counts[page], default=0)
        got = results[page]
        are_distinct = len({*got}) == len(got)
        are_in_range = all(old < count <= new for count in got)
        is_right = are_distinct and are_in_range and old <= new <= old + calls[page]
        if len(new_counts[page]) > 1:
            yield f"{len(new_counts[page])} workers have {page}"
        elif not is_right and page not in lost:
            yield f"{page} went from {old} to {new}, but its {calls[page]} calls returned {got}"


def failed_calls(records, pages_of_killed):
    failed = [each for each in records["call failed"] if each["page"] not in pages_of_killed]
    are_rare = sum(each["timed_out"] for each in failed) <= TIMEOUT_SHARE * len(records["called"])
    for each in failed:
        if not (each["timed_out"] and are_rare):
            yield f"a call of {each['worker']} failed: {each['error']}"


def false_failures(records, ended_at):
    for each in records["member failed"]:
        if each["time"] < ended_at.get(each["member"], float("inf")):
            yield f"{each['worker']} marked the live worker {each['member']} as failed"


def _counts(views_by_worker):
    counts = defaultdict(list)
    for views in views_by_worker.values():
        for page, count in views.items():
            counts[page].append(count)
    return counts
