"""Prints the milliseconds of each request at the small and at the large agent."""

import argparse
from pathlib import Path

from bench.reports import consul_times
from bench.routes.times import beside_consul, measure
from bench.support import children

if __name__ == "__main__":
    parser = argparse.ArgumentParser("python -m bench.routes", description=__doc__)
    parser.add_argument("words", nargs="*", help="only the rows whose names contain one of them")
    parser.add_argument("--consul", type=Path, help="what tests/interop/peers/consul.sh builds")
    given = parser.parse_args()
    children.set_import_path()
    print(f"{'ms':58}{'small':>9}{'large':>9}")
    timings = []
    for timing in measure(given.words):
        print(timing, flush=True)
        timings.append(timing)
    if given.consul:
        print("", *consul_times.HEAD, sep="\n")
        for figure in beside_consul(given.consul.resolve(), timings):
            print(figure, flush=True)
    raise SystemExit(any(each.grows for each in timings))
