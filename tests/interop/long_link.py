"""Two datacenters at a round trip of 200 ms, with 10 Mbit/s and 1 % loss. Needs root.

`python -m tests.interop.long_link` runs the checkout in both, and then the last release in one.
"""

import asyncio
import http.client
import json
import random
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import gossip
from tests.interop.engine.pool import PACKAGES
from tests.interop.lab.releases import COMPLAINTS, LAST, site_of
from tests.support import waiting
from tests.support.links import Network

WITHIN = 120.0
LOCAL_PORT = 5000
UPSTREAM_PORT = 5001
INSTANCES = 300
READERS = 20
VALUE = random.Random(1).randbytes(375_000)  # two of these are 1 MB of JSON


def until(condition):
    """Polls, also while a port is still closed."""

    def attempt():
        with suppress(OSError):
            return condition()

    return asyncio.run(waiting.until(attempt, WITHIN, every=0.25))


class Datacenter:
    """One host with both kinds of gateways, and a web server behind a proxy."""

    def __init__(self, name, host, release, folder):
        self.name = name
        self.host = host
        self.site = site_of(release) if release else PACKAGES
        self.folder = folder
        self.log = folder / f"{name}.log"

    def start_module(self, words):
        python = "env", f"PYTHONPATH={self.site}", sys.executable, "-m"
        with self.log.open("a") as log:
            self.host.popen(*python, *words.split(), cwd=self.folder, stdout=log, stderr=log)

    def start(self, other):
        ip = self.host.address
        self.start_module(
            f"gossip agent --datacenter {self.name} --bind {ip} --key-file {self.name}.key "
            f"--http 127.0.0.1:8500 --wan {ip} --wan-key-file wan.key --data-dir off "
            f"--wan-join {other.host.address} --failover"
        )
        until(lambda: self.request("/ready").status == 200)
        rule = f"/v1/connect/intentions/exact?source=files.{other.name}&destination=files"
        assert self.request(rule, '{"Action": "allow"}').status == 200
        self.start_module(f"http.server --bind 127.0.0.1 {LOCAL_PORT}")
        self.start_module(f"gossip connect --gateway --listen {ip}:8443 --wan {ip}:8444")
        upstream = f"files.{other.name}:{UPSTREAM_PORT}"
        self.start_module(f"gossip connect files --local {LOCAL_PORT} --upstream {upstream}")

    def request(self, path, body=None, port=8500):
        client = http.client.HTTPConnection("127.0.0.1", port, timeout=WITHIN)
        with self.host.entered(), closing(client):
            client.request("GET" if body is None else "PUT", path, body)
            response = client.getresponse()
            response.body = response.read()
            return response

    def ask(self, path, body=None):
        response = self.request(f"/v1/{path}", body)
        assert response.status == 200, (self.name, path, response.body)
        return response

    def complaints(self):
        lines = self.log.read_text().splitlines()
        return [x for x in lines if any(word.strip() in x for word in COMPLAINTS)]


def call_by_mutual_tls(here, there):
    assert here.request("/value", port=UPSTREAM_PORT).body == VALUE


def watch(here, there):
    path = f"kv/color?raw&dc={there.name}"
    here.ask(path, b"red")
    index = here.ask(path).headers["X-Consul-Index"]
    with ThreadPoolExecutor() as threads:
        watching = threads.submit(here.ask, f"{path}&index={index}")
        here.ask(path, b"green")  # takes more round trips than the watch needs to arrive
        assert watching.result().body == b"green"


def failover(here, there):
    name = f"only-in-{there.name}"
    for port in range(1, INSTANCES + 1):
        service = {"ID": str(port), "Name": name, "Port": port}
        there.ask("agent/service/register", json.dumps(service))
    found = json.loads(here.ask(f"health/service/{name}").body)
    assert [each["Node"]["Datacenter"] for each in found] == [there.name] * INSTANCES


def large_reads(here, there):
    """The link needs at least 16 s for them, which is longer than the timeout of each."""
    for key in "ab":
        there.ask(f"kv/large/{key}", VALUE)
    path = f"kv/large/?recurse&dc={there.name}"
    with ThreadPoolExecutor(READERS) as threads:
        bodies = {each.body for each in threads.map(here.ask, [path] * READERS)}
    assert bodies == {there.ask(path).body}


def scenario(beijing, london):
    directions = (beijing, london), (london, beijing)
    for here, there in directions:
        here.start(there)
    until(lambda: all(each.request("/", port=UPSTREAM_PORT) for each in (beijing, london)))
    before = beijing.complaints(), london.complaints()
    for step in call_by_mutual_tls, watch, failover:
        for here, there in directions:
            step(here, there)
    assert (beijing.complaints(), london.complaints()) == before
    large_reads(beijing, london)


def main(release):
    link = Network(rtt=0.2, mbit=10, queue=0.2, loss=0.01)
    with tempfile.TemporaryDirectory() as place, link:
        folder = Path(place)
        (folder / "value").write_bytes(VALUE)
        for name in "beijing", "london", "wan":
            (file := folder / f"{name}.key").touch(0o600)
            file.write_text(gossip.encode_key(gossip.generate_key()))
        beijing = Datacenter("beijing", link.host(), None, folder)
        london = Datacenter("london", link.host(), release, folder)
        try:
            scenario(beijing, london)
        except BaseException:
            for log in folder.glob("*.log"):
                print(f"--- {log.name}", log.read_text(), sep="\n")
            raise
    print(f"beside {release or 'the checkout'}: calls, watches, failover and large reads work")


if __name__ == "__main__":
    for release in None, LAST:
        main(release)
