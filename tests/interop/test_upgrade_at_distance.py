"""README's service with a busy rate limit, on three hosts at 30 ms and 100 Mbit/s, in a deploy."""

import http.client
import itertools
import os
import sys
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, suppress

import pytest

from tests.interop.lab.releases import KEY, LAST, START_SECONDS, site_of
from tests.support.links import Network
from tests.support.manual import block
from tests.support.waiting import at_rate

RATE = 60
LIMIT = """
from fastapi import Depends
from gossip.contrib.fastapi import rate_limit

api = rate_limit(site.limit("api", 1000, per=1), key=lambda request: "tenant")

@app.post("/views/{page}", dependencies=[Depends(api)])
"""
PROGRAM = block("README.md", "handover=views").replace('@app.post("/views/{page}")\n', LIMIT)


class Worker:
    def __init__(self, host, port, release, folder, seeds):
        self.host = host
        self.port = port
        self.release = release
        self.requests = []
        self.log = folder / f"{host.address}-{port}.log"
        variables = os.environ | {
            "PYTHONPATH": str(site_of(release)),
            "GOSSIP_BIND": f"{host.address}:7946-7949",
            "GOSSIP_SEEDS": seeds,
            "GOSSIP_KEY": KEY,
        }
        command = sys.executable, "-m", "uvicorn", "views:app", "--port", port
        with self.log.open("w") as log:
            options = {"cwd": folder, "env": variables, "stderr": log}
            self.process = host.popen(*command, "--log-level=warning", **options)

    def post(self, path):
        client = http.client.HTTPConnection("127.0.0.1", self.port, timeout=START_SECONDS)
        with self.host.entered(), closing(client):
            client.request("POST", path)
            response = client.getresponse()
            return response.status, response.read()

    def serves(self):
        assert self.process.poll() is None, self.log.read_text()
        with suppress(ConnectionRefusedError):
            return self.post("/")
        return False


class Load:
    """Sends requests at a steady rate while the test waits for a step of the deploy."""

    def __init__(self, threads):
        self.workers = []
        self.counts = defaultdict(list)
        self._threads = threads
        self._numbers = itertools.count()

    def _view(self, worker, page):
        status, body = worker.post(f"/views/{page}")
        if status == 200:
            self.counts[page].append(int(body))
        return status

    def run(self, *, until=lambda: True, requests=0):
        for sent in at_rate(RATE, START_SECONDS):
            if sent >= requests and until():
                return
            if self.workers:
                number = next(self._numbers)
                # Two of three go to the newest worker, which so gets more than one a round trip.
                worker = self.workers[-1 if number % 3 else number % 2 % len(self.workers)]
                worker.requests.append(self._threads.submit(self._view, worker, number % 25))
        pytest.fail("a step of the deploy has not ended")

    def add(self, worker):
        self.run(until=worker.serves)
        self.workers.append(worker)

    def stop(self, worker):
        self.workers.remove(worker)
        self.run(until=lambda: all(each.done() for each in worker.requests))
        worker.process.terminate()
        self.run(until=lambda: worker.process.poll() is not None, requests=3 * RATE)


@pytest.mark.parametrize("release", [LAST])
def test_upgraded_workers_admit_each_request_and_no_count_is_wrong(release, tmp_path):
    assert LIMIT in PROGRAM
    (tmp_path / "views.py").write_text(PROGRAM)
    workers = []
    with Network(rtt=0.03, mbit=100) as network, ThreadPoolExecutor(3 * RATE) as threads:
        hosts = [network.host() for _ in range(3)]
        load = Load(threads)
        for port, version in enumerate([release, None, release], 8000):
            for host in hosts:
                seeds = ",".join(each.address for each in hosts[: len(workers) or 1])
                workers.append(Worker(host, port, version, tmp_path, seeds))
                load.add(workers[-1])
                if len(load.workers) > len(hosts):
                    load.stop(load.workers[0])
        wait([request for worker in workers for request in worker.requests])
        logs = [line for worker in workers for line in worker.log.read_text().splitlines()]
    for worker in workers:
        statuses = {each.result() for each in worker.requests}
        assert {200} <= statuses <= ({200} if worker.release is None else {200, 503})
    for counts in load.counts.values():
        assert sorted(counts) == [*range(1, len(counts) + 1)]
    assert [line for line in logs if "the event loop was" not in line] == []
