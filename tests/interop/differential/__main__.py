"""Runs the seeds of the command line, and prints each failure with its shrunken steps."""

import argparse
import asyncio
import shlex
import sys
import time
from contextlib import closing

from tests.interop import differential
from tests.interop.lab.addresses import Network

from .accepted import Accepted
from .agents import CONSUL, ConsulAgent, GossipAgent
from .planted import BUGS
from .pool import running_pool
from .replay import Replay
from .shrink import is_same_fault, shrink
from .themes import THEMES, generate

COMMAND = f"python -m {differential.__name__}"
SHRINK_PATIENCE = 2.0


def parse_options():
    layout = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(COMMAND, None, differential.__doc__, formatter_class=layout)
    add = parser.add_argument
    add("--first", type=int, default=1, help="the first seed")
    add("--seeds", type=int, default=8, help="the number of seeds")
    add("--theme", choices=THEMES, help="by default, the seed chooses")
    add("--raft", action="store_true", help="also cas, sessions and transactions")
    add("--truncate", action="store_true", help="with enable_truncate for DNS")
    add("--slow", action="store_true", help="also restarts, TTLs and lock delays; no flicker rule")
    add("--plant", choices=BUGS, help="succeed only if this bug is found")
    add("--report", choices=Accepted.__members__, metavar="NAME", help="see accepted.py")
    add("--patience", type=float, default=10, help="seconds for a change to reach all agents")
    add("--shrink", type=float, default=60, help="seconds to shrink each failure")
    options = parser.parse_args()
    options.accepted = {each for each in Accepted if each.name != options.report}
    return options


async def print_failure(found, scenario, pools, options):
    async def replay(steps, patience=SHRINK_PATIENCE):
        smaller = scenario._replace(steps=steps, reads=[found.read] if found.read else [])
        return await Replay(*pools, options, patience).run(smaller)

    shrunken = await shrink(found, replay, options.shrink)
    # With little patience, slow gossip looks like a difference.
    if is_same_fault(found, await replay(shrunken.steps, options.patience)):
        print(f"  {len(found.steps)} steps, shrunk to {len(shrunken.steps)}:\n{shrunken}")
    else:
        print(f"  the shrunken steps did not fail again, so these are all its steps:\n{found}")


async def main(network, options):
    """Returns an error message, or None."""
    if not CONSUL.exists():
        return f"{CONSUL} is missing: run tests/interop/peers/consul.sh"
    failed = []
    async with (
        running_pool(GossipAgent, network, options) as ours,
        running_pool(ConsulAgent, network, options) as consul,
    ):
        for seed in range(options.first, options.first + options.seeds):
            began = time.monotonic()
            scenario = generate(seed, options)
            found = await Replay(ours, consul, options, options.patience).run(scenario)
            outcome = f"{'differs' if found else 'passed'} after {time.monotonic() - began:.0f} s"
            print(f"seed {seed} ({scenario.theme}) {outcome}", flush=True)
            if found:
                await print_failure(found, scenario, (ours, consul), options)
                again = shlex.join([*sys.argv[1:], f"--first={seed}", "--seeds=1"])
                print(f"  repeat it with: {COMMAND} {again}", flush=True)
                if found.rule in BUGS.get(options.plant, ()):
                    print(f"the planted bug {options.plant} was found")
                    return None
                failed.append(seed)
    if options.plant:
        return f"the planted bug {options.plant} was not found"
    print(f"{options.seeds - len(failed)} of {options.seeds} seeds passed")
    return f"these seeds differ from Consul: {failed}" if failed else None


if __name__ == "__main__":
    with closing(Network()) as leased:
        sys.exit(asyncio.run(main(leased, parse_options())))
