"""Opens the page of an agent in a browser, and waits until it shows some texts.

`python -m tests.interop.lab.look URL PATTERN...` runs in the network of the agent. It prints each
pattern when it has seen it.
"""

import asyncio
import json
import sys

from tests.support.browser import browser, new_tab


async def look(place: str, url: str, *patterns: str) -> None:
    async with new_tab(place) as tab:
        await tab.call("Security.setIgnoreCertificateErrors", ignore=True)
        await tab.open(url)
        for pattern in patterns:
            await tab.until(f"new RegExp({json.dumps(pattern)}, 's').test(document.body.innerText)")
            print(pattern, flush=True)


if __name__ == "__main__":
    with browser() as found:
        asyncio.run(look(found, *sys.argv[1:]))
