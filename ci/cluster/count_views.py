"""count_views.py HOST: counts views at README's service until SIGTERM, and checks each answer.

A page has one request at a time, so each answer must be the previous one plus 1.
"""

import os
import signal
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection, HTTPException

PAGES = [f"{os.urandom(4).hex()}-{number}" for number in range(60)]
THREADS = 12  # each makes about one request a second
SECONDS_MAX = 900

counts = Counter[str]()
outcomes: list[str] = []
stop = threading.Event()


def view(page: str) -> None:
    try:
        with closing(HTTPConnection(sys.argv[1], timeout=20)) as server:
            server.request("POST", f"/views/{page}")
            count = int(server.getresponse().read())
    except (OSError, HTTPException, ValueError) as error:
        outcomes.append(repr(error))
    else:
        outcomes.append("right" if count == counts[page] + 1 else "wrong")
        counts[page] = count


def view_in_turn(pages: list[str]) -> None:
    for second in range(SECONDS_MAX):
        if stop.wait(1):
            return
        view(pages[second % len(pages)])
    outcomes.append("the step took too long")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    with ThreadPoolExecutor(THREADS) as threads:
        list(threads.map(view, PAGES))
        print("running", flush=True)
        list(threads.map(view_in_turn, [PAGES[first::THREADS] for first in range(THREADS)]))
        list(threads.map(view, PAGES))
    print(f"{len(outcomes)} requests, {dict(Counter(outcomes))}")
    sys.exit({*outcomes} != {"right"})
