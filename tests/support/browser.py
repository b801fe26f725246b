"""Headless Chromium, driven over the Chrome DevTools Protocol, and Firefox, over WebDriver BiDi."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import os
import shutil
import subprocess
import tempfile
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from typing import Any

import aiohttp

from .processes import running

CHROMIUM = shutil.which("chromium")
FIREFOX = shutil.which("firefox-esr") or shutil.which("firefox")
PATIENCE = 60.0

# It calls nobody but the page.
QUIET = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync"),
    *("--disable-background-networking", "--disable-component-update", "--mute-audio"),
    *("--disable-dev-shm-usage", "--hide-scrollbars", "--remote-debugging-port=0"),
)


def _text_of(selector: str) -> str:
    elements = f"[...document.querySelectorAll({json.dumps(selector)})]"
    return f"{elements}.filter(it => it.checkVisibility()).map(it => it.innerText).join('\\n')"


class Tab:
    """An open page."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self._socket = socket
        self._numbers = itertools.count(1)
        self.problems: list[str] = []

    async def call(self, method: str, **arguments: Any) -> Any:
        number = next(self._numbers)
        await self._socket.send_json({"id": number, "method": method, "params": arguments})
        told = await self._message("id", number)
        assert "error" not in told, told["error"]
        return told["result"]

    async def _message(self, name: str, value: object) -> dict[str, Any]:
        """The next message of which a field has this value."""
        async with asyncio.timeout(PATIENCE):
            async for message in self._socket:
                told: dict[str, Any] = json.loads(message.data)
                self._note(told)
                if told.get(name) == value:
                    return told
        raise AssertionError(f"the browser has ended: {self.problems}")

    def _note(self, told: dict[str, Any]) -> None:
        """Keeps what a reader of the console would see in red."""
        if told.get("method") == "Runtime.exceptionThrown":
            self.problems.append(json.dumps(told["params"]["exceptionDetails"]))
        entry = told.get("params", {}).get("entry", {})
        if told.get("method") == "Log.entryAdded" and entry["level"] == "error":
            self.problems.append(f"{entry['text']} {entry.get('url', '')}")

    async def run(self, script: str) -> Any:
        """The value of an expression, or of the promise that it gives."""
        told = await self.call(
            "Runtime.evaluate", expression=script, awaitPromise=True, returnByValue=True
        )
        assert "exceptionDetails" not in told, told["exceptionDetails"]
        return told["result"].get("value")

    async def until(self, condition: str) -> Any:
        """Waits until an expression is true, and returns its value."""
        return await self.run(
            f"""new Promise((resolve, reject) => {{
                const end = Date.now() + {PATIENCE * 900}
                const look = () => {{
                    const found = {condition}
                    if (found) return resolve(found)
                    if (Date.now() > end) {{
                        return reject(new Error({json.dumps(condition)} + document.body.innerText))
                    }}
                    setTimeout(look, 20)
                }}
                look()
            }})"""
        )

    async def text(self, selector: str = "body") -> str:
        """The visible text of all elements that match."""
        return str(await self.run(_text_of(selector)))

    async def shows(self, text: str, selector: str = "body") -> None:
        """Waits until the text is visible."""
        await self.until(f"{_text_of(selector)}.includes({json.dumps(text)})")

    async def go(self, view: str) -> None:
        """Returns when the page has drawn the view."""
        await self.run(f"location.hash = {json.dumps(f'#/{view}')}")
        await self.run("new Promise(drawn => requestAnimationFrame(() => setTimeout(drawn)))")

    async def click(self, selector: str) -> None:
        element = f"document.querySelector({json.dumps(selector)})"
        await self.until(f"{element} !== null")
        await self.run(f"{element}.click()")

    async def search(self, text: str) -> None:
        field = "document.querySelector('#find')"
        await self.run(f"{field}.value = {json.dumps(text)}")
        await self.run(f"{field}.dispatchEvent(new Event('input'))")

    async def size(self, width: int, height: int, *, phone: bool = False) -> None:
        await self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=2 if phone else 1,
            mobile=phone,
        )

    async def colours(self, scheme: str) -> None:
        """scheme: `light` or `dark`, as the system would ask for it."""
        wish = {"name": "prefers-color-scheme", "value": scheme}
        await self.call("Emulation.setEmulatedMedia", features=[wish])

    async def press(self, key: str, text: str = "") -> None:
        for kind in ("keyDown", "keyUp"):
            await self.call("Input.dispatchKeyEvent", type=kind, key=key, text=text, code=key)

    async def open(self, address: str) -> None:
        await self.call("Page.navigate", url=address)
        await self._message("method", "Page.loadEventFired")

    async def picture(self, path: Path, *, whole: bool = False) -> None:
        told = await self.call("Page.captureScreenshot", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(told["data"]))


class FirefoxTab(Tab):
    """It can open a page and run scripts."""

    context = ""

    def _note(self, told: dict[str, Any]) -> None:
        if told.get("method") == "log.entryAdded" and told["params"]["level"] == "error":
            self.problems.append(told["params"]["text"])

    async def run(self, script: str) -> Any:
        target = {"context": self.context}
        told = await self.call(
            "script.evaluate", expression=script, awaitPromise=True, target=target
        )
        assert "exceptionDetails" not in told, told["exceptionDetails"]
        return told["result"].get("value")

    async def open(self, address: str) -> None:
        await self.call(
            "browsingContext.navigate", context=self.context, url=address, wait="complete"
        )


@contextmanager
def _listening(*command: str) -> Iterator[str]:
    """Runs a browser, and gives the address at which it takes orders."""
    pipes = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE}
    with running(*command, **pipes) as process:
        assert process.stderr is not None
        for line in process.stderr:
            if "listening on ws://" in line:
                break
        else:
            raise AssertionError("the browser did not start")
        reading = threading.Thread(target=process.stderr.read)
        reading.start()
        try:
            yield line.split("ws://")[1].split("/")[0].strip()
        finally:
            process.terminate()
            reading.join()


@contextmanager
def browser() -> Iterator[str]:
    """Chromium with a profile of its own; gives the address at which it takes orders."""
    assert CHROMIUM is not None, "chromium is not installed"
    root = ["--no-sandbox"] if os.geteuid() == 0 else []  # it does not start as root without
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as profile,
        _listening(CHROMIUM, *QUIET, *root, f"--user-data-dir={profile}", "about:blank") as place,
    ):
        yield place


@asynccontextmanager
async def firefox_tab(profile: Path) -> AsyncIterator[Tab]:
    """The only tab of a new Firefox, which resolves no name, and so calls nobody but the page."""
    assert FIREFOX is not None, "Firefox is not installed"
    settings = {"network.dns.disabled": "true", "network.proxy.type": "0"}
    lines = (f'user_pref("{name}", {value});\n' for name, value in settings.items())
    (profile / "user.js").write_text("".join(lines))
    options = "--headless", "--no-remote", "--profile", str(profile), "--remote-debugging-port=0"
    with _listening("env", f"HOME={profile}", FIREFOX, *options, "about:blank") as place:
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(f"ws://{place}/session") as socket,
        ):
            tab = FirefoxTab(socket)
            await tab.call("session.new", capabilities={})
            await tab.call("session.subscribe", events=["log.entryAdded"])
            tab.context = (await tab.call("browsingContext.getTree"))["contexts"][0]["context"]
            yield tab


@asynccontextmanager
async def new_tab(place: str) -> AsyncIterator[Tab]:
    """An empty tab in the browser that takes orders there."""
    async with aiohttp.ClientSession(f"http://{place}") as session:
        async with session.put("/json/new?about:blank") as answer:
            made = await answer.json()
        async with session.ws_connect(made["webSocketDebuggerUrl"], max_msg_size=0) as ws:
            opened = Tab(ws)
            for domain in ("Page", "Runtime", "Log"):
                await opened.call(f"{domain}.enable")
            # It stays visible beside later tabs, as in a window of its own.
            await opened.call("Emulation.setFocusEmulationEnabled", enabled=True)
            try:
                yield opened
            finally:
                await session.get(f"/json/close/{made['id']}")
