"""`shield` works the same on each version of Python."""

import asyncio
import re
from pathlib import Path

import pytest

from gossip._io.tasks import shield

SOURCE = Path(__file__).parents[2] / "gossip"


def test_an_error_that_a_second_waiter_handles_is_not_logged():
    async def main():
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, context: logged.append(context))
        shared = loop.create_future()
        first, second = shield(shared), shield(shared)
        first.cancel()
        await asyncio.wait([first])
        shared.set_exception(KeyError())
        with pytest.raises(KeyError):
            await second

    logged = []
    asyncio.run(main())
    assert logged == []


def test_only_the_wrapper_and_virtual_time_use_the_shield_of_asyncio():
    uses = re.compile(r"asyncio\.shield(?!`)").search
    users = {path.name for path in SOURCE.rglob("*.py") if uses(path.read_text())}
    assert users == {"tasks.py", "stdlib_patches.py"}
