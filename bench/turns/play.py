"""`python -m bench.turns.play SCENE SIZE INTERFACE` plays one scene, and prints a line of JSON for
each step. A peer also gets its seed and its store."""

from __future__ import annotations

import asyncio
import logging
import os
import sys
from contextlib import nullcontext

from bench.turns import app_scenes, node_scenes, web_scenes  # noqa: F401
from bench.turns.stage import SCENES, Stage


def play(name: str, size: str, interface: str, seed: str = "", store: str = "") -> None:
    log_format = "%(asctime)s %(levelname)s %(name)s %(message)s"
    logging.basicConfig(filename=os.devnull, level=logging.INFO, format=log_format)
    stage = Stage(name, int(size), interface, seed, store)
    work = SCENES[name].play(stage)
    with stage.clean_up, nullcontext() if seed else stage.meter.running():
        if interface == "blocking":
            for _ in work.__await__():
                raise RuntimeError("a scene of the blocking API has awaited something")
        elif interface == "uvloop":
            import uvloop

            with (
                asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
                stage.meter.follow_uvloop(runner.get_loop()),
            ):
                runner.run(work)
        else:
            asyncio.run(work)


if __name__ == "__main__":
    play(*sys.argv[1:])
