"""Runs uvicorn or gunicorn with real workers, for the tests that restart and kill them."""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path

SECONDS_MAX = 120
"""How long a test waits for the server to replace its workers."""

# uvicorn kills a worker that needs longer than this to start, and abandons a reload. Its default of
# 5 s is too short for a busy machine. But if a worker ends during a health check, uvicorn waits
# this long before it replaces the worker, so the value must stay well below SECONDS_MAX.
_HEALTH_CHECK_SECONDS = 30


@contextlib.asynccontextmanager
async def web_server(command, folder, host, *paths, inside=(), environment=()):
    """Yields the process of the server, which runs in `folder` and logs to `folder / "log"`.

    `host` replaces HOST in the command, and the workers' nodes bind to it. The server can import
    the modules of tests/interop and of `paths`. `inside` is the command that enters its machine.
    """
    paths = *paths, os.environ["PYTHONPATH"], Path(__file__).parents[1]
    variables = {
        "GOSSIP_BIND": host,
        "HOME": str(folder),
        "PYTHONPATH": os.pathsep.join(map(str, paths)),
        "UVICORN_TIMEOUT_WORKER_HEALTHCHECK": str(_HEALTH_CHECK_SECONDS),
    }
    with (folder / "log").open("a") as log:
        process = await asyncio.create_subprocess_exec(
            *(*inside, sys.executable, "-m", *command.replace("HOST", host).split()),
            cwd=folder,
            env=os.environ | variables | dict(environment),
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        yield process
    except Exception as error:
        # Not printed: tests run side by side, so pytest would show the output under another test.
        error.add_note("The server's log ends:\n" + (folder / "log").read_text()[-4000:])
        raise
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
