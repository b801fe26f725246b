"""Prints the longest turn of the event loop in each step of each scene, and the line it was in."""

import argparse

from bench.support.children import PACKAGE
from bench.turns.times import HEADING, all_plays, measure


def main() -> bool:
    parser = argparse.ArgumentParser("python -m bench.turns", description=__doc__)
    add = parser.add_argument
    add("words", nargs="*", help="of a title, such as: cache,limits uvloop x10")
    add("--tries", type=int, default=3, help="how often a scene with a slow row is played")
    add("--at-once", type=int, default=1, help="how many scenes are played side by side")
    given = parser.parse_args()
    choices = [{*word.split(",")} for word in given.words]
    plays = [it for it in all_plays() if all(each & {*str(it).split()} for each in choices)]
    if not plays:
        parser.error("no title has all these words")
    print(PACKAGE, HEADING, sep="\n", flush=True)
    verdicts = []
    for rows in measure(plays, given.tries, given.at_once):
        print(rows[0].play, *rows, sep="\n", flush=True)
        verdicts += [row.fails for row in rows]
    print(f"{sum(verdicts)} of {len(verdicts)} rows are above the goal without a reason")
    return any(verdicts)


if __name__ == "__main__":
    raise SystemExit(main())
