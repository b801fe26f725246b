"""README's service, whose workers report what they see; `lab/site.py` runs it.

Each worker keeps a file of its own in the working directory up to date.
"""

import asyncio
import contextlib
import json
import os
import socket
from pathlib import Path

from views import app

from tests.support.waiting import repeat

socket.gethostname = lambda: Path.cwd().name  # a network namespace has no host name of its own
readme_lifespan = app.router.lifespan_context


async def report(node, path):
    now = {
        "name": node.name,
        "host": node.address.host,
        "port": node.address.port,
        "alive": [member.name for member in node.alive()],
        "known_hosts": sorted({member.address.host for member in node.alive()}),
        "problems": [[each.code, each.text] for each in node.problems()],
    }
    if not path.exists() or json.loads(path.read_text()) != now:
        path.with_suffix(".draft").write_text(json.dumps(now))
        path.with_suffix(".draft").rename(path)


@contextlib.asynccontextmanager
async def lifespan(app):
    path, ending = Path(f"{os.getpid()}.worker"), asyncio.Future()
    async with readme_lifespan(app):
        reports = repeat(lambda: report(app.state.gossip, path), until=ending, every=0.1)
        reporting = asyncio.create_task(reports)
        yield
        ending.set_result(None)
        await reporting
        path.unlink(missing_ok=True)


app.router.lifespan_context = lifespan
