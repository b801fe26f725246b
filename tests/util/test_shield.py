"""`shield` works the same on each version of Python."""

import asyncio

import pytest

from gossip._io.tasks import shield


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
