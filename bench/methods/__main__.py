"""Prints the milliseconds of each public method in the small and in the large pool."""

import argparse

from bench.methods.times import LARGE, SMALL, measure

parser = argparse.ArgumentParser("python -m bench.methods", description=__doc__)
parser.add_argument("word", nargs="?", default="", help="only the rows whose names contain it")
timings = measure(parser.parse_args().word)
print(f"{'ms, by the number of members':50}{SMALL:9,}{LARGE:9,}", *timings, sep="\n")
raise SystemExit(any(each.grows or each.is_slow for each in timings))
