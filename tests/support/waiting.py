"""The only places where a test lets real time pass. `tests/lint` refuses all other sleeps."""

import asyncio
import inspect
import time

SECONDS_MAX = 20.0


async def until(condition, seconds=SECONDS_MAX, every=0.002):
    """Polls a function or coroutine function, and returns its first true result.

    For files, logs and the like, which have no event to wait for.
    """
    async with asyncio.timeout(seconds):
        while True:
            result = condition()
            if result := await result if inspect.isawaitable(result) else result:
                return result
            await asyncio.sleep(every)


async def nothing_happens(*futures, seconds):
    """Asserts that none of the futures is done within that time."""
    done, _ = await asyncio.wait(futures, timeout=seconds, return_when=asyncio.FIRST_COMPLETED)
    assert not done, [each.result() for each in done]


async def repeat(action, *, until, every):
    """Awaits `action()` again and again until the future `until` is done. Returns its result."""
    while not until.done():
        await action()
        await asyncio.wait([until], timeout=every)
    return await until


def stall(seconds):
    """A fault: blocks this thread and its event loop, as a slow function of a program would."""
    time.sleep(seconds)


async def fault_lasts(seconds):
    """Lets a partition, a pause or another fault go on, where its duration is what is tested."""
    await asyncio.sleep(seconds)


def at_rate(rate, seconds):
    """Yields `rate` rising numbers a second, for a load that does not wait for its responses."""
    began = time.monotonic()
    for number in range(rate * seconds):
        time.sleep(max(0, began + number / rate - time.monotonic()))
        yield number
