"""The services and faults of the queueing model."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import NamedTuple


class Row(NamedTuple):
    instances: int = 5
    callers: int = 4
    slots: int = 2  # requests that an instance works on at a time
    load: float = 0.25  # the share of all slots that is busy
    seconds: float = 120
    work: float = 0.05  # the mean seconds of a request
    sigma: float = 0  # of log-normal work; 0 for a gamma distribution
    status: int = 200  # of a request whose work was done
    stream: bool = False  # the headers come before the work
    method: str = "GET"
    has_length: bool = False  # a stream has a `Content-Length`
    tokens: bool = False  # a stream has data while it is worked on, instead of at its end
    idle_streams: int = 0  # that each caller has opened before the last instance came
    heartbeat: float = inf  # the seconds between the data of an idle stream
    keys: int = 0  # the number of different keys; 0 for requests without one
    hot_key: float = 0  # the share of the requests that have one key, which may move
    limited_keys: int = 0  # further keys, each with six 429s every 4 s
    polls: int = 0  # long polls that each caller keeps open
    weights: tuple[int, ...] = ()
    zones: bool = False  # two thirds of the instances are 1 ms farther away
    # Shares of the requests, at any instance.
    errors: float = 0
    not_found: float = 0
    cached: float = 0
    long: float = 0
    long_seconds: float = 3
    long_holds_slot: bool = False
    # What begins after a tenth of the time.
    fault: str = ""
    sick: int = 1  # the number of instances with the fault
    all_slow: bool = False


_gateway = partial(Row, instances=3, callers=1)
_model = partial(_gateway, slots=8, work=10, sigma=0.8, seconds=4000)
_completions = partial(_gateway, slots=4, work=4, stream=True, tokens=True, method="POST")
_stalled = partial(_gateway, slots=8, work=0.1, load=0.04, seconds=33, stream=True, fault="hang")

ROWS = {
    "no fault": Row(),
    "80 % load": Row(load=0.8, seconds=60),
    "80 % load, 40 callers": Row(instances=20, callers=40, load=0.8, seconds=15),
    "ten times slower": Row(fault="slow"),
    "ten times slower, 40 callers": Row(instances=20, callers=40, fault="slow", seconds=40),
    "cold for 5 s": Row(fault="cold"),
    "hangs (10 s)": Row(fault="hang", seconds=11),
    "503": Row(fault="503"),
    "two 503": Row(fault="503", sick=2),
    "4 % hold a slot for 1 s": Row(load=0.6, long=0.04, long_seconds=1, long_holds_slot=True),
    "5 % errors": Row(load=0.6, errors=0.05, seconds=60),
    "fast 404, 1 of 3": Row(instances=3, fault="404"),
    "fast 404, 1 of 5": Row(fault="404"),
    "fast 404, 1 of 5, gateway": Row(fault="404", callers=1, slots=8, load=0.6, seconds=20),
    "fast 404, 1 of 20": Row(instances=20, fault="404", seconds=40),
    "fast 200, 1 of 3": Row(instances=3, fault="200"),
    "fast 200, 1 of 5": Row(fault="200"),
    "30 % are 404 anywhere": Row(instances=3, load=0.8, not_found=0.3, seconds=60),
    "long polls, 3 instances": _gateway(load=0.5, polls=6),
    "long polls, 3 instances, 4 callers": Row(instances=3, load=0.5, polls=6),
    "long polls, 5 instances": Row(callers=1, load=0.5, polls=10),
    "long polls, 503": _gateway(load=0.25, polls=6, fault="503"),
    "2 % wait 3 s, 3 instances": _gateway(load=0.5, long=0.02),
    "2 % wait 3 s, 3 instances, 4 callers": Row(instances=3, load=0.5, long=0.02),
    "1 % wait 10 s, gateway": _gateway(load=0.5, long=0.01, long_seconds=10, slots=4, seconds=60),
    "1 % wait 10 s, 503": _gateway(slots=4, long=0.01, long_seconds=10, fault="503"),
    "1 % wait 10 s, ten times slower": Row(long=0.01, long_seconds=10, fault="slow"),
    "1 % wait 10 s, hangs": Row(long=0.01, long_seconds=10, fault="hang", seconds=60),
    "2 % are 500, gateway": _gateway(load=0.6, errors=0.02),
    "heavy tail, 3 instances": _gateway(load=0.6, sigma=1.2),
    "heavy tail, idle": _gateway(load=0.05, sigma=1.2, seconds=600),
    "model, 1 slot, 10 s": _model(load=0.5, slots=1, seconds=20000),
    "model, 8 slots, 10 s": _model(load=0.7),
    "model, 8 slots, streams": _model(load=0.7, stream=True),
    "model, 8 slots, 503": _model(load=0.4, fault="503"),
    "model, streams, 503": _model(load=0.4, stream=True, fault="503"),
    "model, streams, 200 then breaks": _model(load=0.4, stream=True, fault="break"),
    "model, 32 slots, streams, 503": _model(
        load=0.5, slots=32, seconds=1000, stream=True, fault="503"
    ),
    "all three times slower": Row(all_slow=True),
    "200 light callers": Row(callers=200, load=0.6, seconds=60),
    "200 light callers, 503": Row(callers=200, fault="503"),
    "40 light callers, 503": Row(callers=40, load=0.05, fault="503", seconds=600),
    "40 callers, cold for 5 s": Row(callers=40, fault="cold"),
    "canary 5 %": Row(instances=3, weights=(10, 95, 95), load=0.4),
    "canary 5 %, 2 % wait 3 s": Row(instances=3, weights=(10, 95, 95), load=0.4, long=0.02),
    "zones, 2 ms": Row(instances=6, callers=3, work=0.002, load=0.05, zones=True, seconds=20),
    "zones, 50 ms": Row(instances=6, callers=3, zones=True),
    "ten times slower, 1 of 2": Row(instances=2, fault="slow"),
    "ten times slower, 2 of 3": Row(instances=3, sick=2, load=0.15, fault="slow"),
    "fast 404, 1 of 2": Row(instances=2, fault="404"),
    "90 % are 404 anywhere": Row(instances=3, load=5, not_found=0.9, seconds=15),
    "30 % are 500, gateway": _gateway(load=0.6, errors=0.3),
    "30 % are cache hits": _gateway(load=0.9, cached=0.3, seconds=60),
    "streams, 200 then breaks": Row(instances=3, stream=True, fault="break"),
    "only 404, 503": Row(instances=3, status=404, fault="503"),
    "only 404, ten times slower": Row(status=404, fault="slow"),
    "idle streams": _gateway(slots=1, load=0.5, idle_streams=60),
    "idle streams, heartbeats": _gateway(slots=1, load=0.5, idle_streams=600, heartbeat=15),
    "idle streams, keys": _gateway(load=0.1, idle_streams=60, keys=40),
    "model, tokens, 70 % are short": _model(load=2.3, stream=True, tokens=True, cached=0.7),
    "keys, one gets 429": _gateway(instances=4, load=0.06, keys=40, limited_keys=1),
    "keys, three get 429": _gateway(instances=4, load=0.06, keys=40, limited_keys=3),
    "keys, 503": _gateway(load=0.1, keys=1000, fault="503"),
    "POSTs stall after the headers": _stalled(method="POST"),
    "keys, POSTs stall after the headers": _stalled(method="POST", keys=1000),
    "keys, downloads stall": _stalled(has_length=True, keys=1000),
    "model, hot key, 50 % are short": _completions(load=1.2, cached=0.5, seconds=600, hot_key=0.7),
}
