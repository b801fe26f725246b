"""Faults in real processes and networks: `gossip doctor`, `gossip why` and the page name the cause
and the next step.

The page is looked at only with GOSSIP_REQUIRE_BROWSER=1, as in `ci/run weekly`: each look starts
a browser.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import resource
import signal
import sys
import tempfile
import time
from contextlib import AsyncExitStack, asynccontextmanager, closing
from pathlib import Path

import pytest

import gossip
from tests.interop.engine.pool import PACKAGES, ROOT, SITE
from tests.interop.history.run import FAKETIME
from tests.interop.lab.addresses import Network
from tests.interop.lab.agents import Agent, agent_in, process
from tests.interop.lab.cable import Cable
from tests.support.certificates import certificate
from tests.support.waiting import until

WITH_PAGE = os.environ.get("GOSSIP_REQUIRE_BROWSER", "0") not in ("", "0")
PATIENCE = 120.0
PAGE = "http://127.0.0.1:8500/ui"
BLAME = "firewall|UDP"

_one_browser = asyncio.Lock()


async def says(at: Agent, command: str, pattern: str, but_not: str = BLAME) -> None:
    """Asks until the answer fits: the pool takes its time to notice a fault."""
    end = time.monotonic() + PATIENCE
    while True:
        output, _ = await at.run(*command.split())
        text = output.splitlines()[-1] if command.startswith("why") else " ".join(output.split())
        if re.search(pattern, text) and not re.search(but_not, text):
            return
        assert time.monotonic() < end, f"{command} did not say {pattern}, but:\n{output}"


async def shows(at: Agent, *patterns: str, url: str = PAGE, after_each=()) -> None:
    """after_each: what happens when the page, which stays open, has shown each pattern."""
    if WITH_PAGE:
        paths = os.pathsep.join([os.environ["PYTHONPATH"], str(ROOT)])  # the built package first
        look = "env", f"PYTHONPATH={paths}", sys.executable, "-Pm", "tests.interop.lab.look"
        async with _one_browser, process(*at.inside, *look, url, *patterns) as looking:
            for action in after_each:
                await looking.stdout.readline()
                action()
            output, _ = await looking.communicate()
            assert looking.returncode == 0, output.decode()[-3000:]


async def doctor_finds(at: Agent, pattern: str, but_not: str = BLAME, url: str = PAGE) -> None:
    await says(at, "doctor", pattern, but_not)
    await shows(at, pattern, url=url)


async def doctor_reports(at: Agent, code: str, subject: str) -> None:
    """Like `doctor_finds`, but holds for any wording."""

    async def texts() -> list[str]:
        output, _ = await at.run("doctor", "--format=json")
        findings = [] if re.search(BLAME, output) else json.loads(output)["findings"]
        return [it["text"] for it in findings if it["code"] == code and subject in it["text"]]

    text, *_ = await until(texts, PATIENCE)
    await shows(at, ".*".join(re.findall(r"\w+", text)[:8]))


async def why_finds(at: Agent, name: str, pattern: str, but_not: str = BLAME) -> None:
    await says(at, f"why {name}", pattern, but_not)
    await shows(at, pattern, url=f"{PAGE}#/members/{name}")


class Lab:
    """Agents at both ends of a cable. The first of each end has the page."""

    def __init__(self, stack: AsyncExitStack) -> None:
        self._stack = stack
        self.cable = stack.enter_context(Cable())
        self.folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))

    async def start(self, place: str, *options: str, name: str = "", before=()) -> Agent:
        """place: as `there-2`."""
        side, number = place.split("-")
        options += f"--bind={self.cable.host(side, int(number))}:7946", "--serve=off"
        options += ("--http=127.0.0.1:8500",) * (number == "1")
        options += (f"--join={self.cable.host('here', 1)}",) * (place != "here-1")
        inside = [*self.cable.inside(side), *before]
        rpc = f"--rpc-addr=127.0.0.1:{7000 + int(number)}"
        starting = agent_in(inside, name or place, "--serf", "--data-dir=off", *options, rpc=rpc)
        return await self._stack.enter_async_context(starting)

    async def pool(self, *places: str, options=()) -> list[Agent]:
        agents = [await self.start(place, *options) for place in places]
        for each in agents[0], agents[-1]:
            await says(each, "members", rf"(\balive\b.*){{{len(agents)}}}")
        return agents


@asynccontextmanager
async def lab():
    async with AsyncExitStack() as stack:
        yield Lab(stack)


def key_in(file: Path) -> str:
    """Writes a new key, and returns the option that names it."""
    file.touch(0o600)
    file.write_text(gossip.encode_key(gossip.generate_key()))
    return f"--key-file={file}"


async def kill(*agents: Agent) -> None:
    for each in agents:
        each.process.kill()
        await each.process.wait()


@pytest.mark.cell(6, seconds=60)
async def test_half_cut_off_and_two_of_five_dead() -> None:
    async with lab() as the:
        one, _, _, *far = await the.pool("here-1", "here-2", "here-3", "there-1", "there-2")
        the.cable.cut()
        await says(one, "doctor", "FAIL members 2 of 5 members failed.*gossip why there-")
        await shows(one, "2 members have failed", "there-1 has failed")
        await why_finds(one, "there-1", "the network to it, is down.*gossip force-leave there-1")
        await kill(*far)
        the.cable.mend()
        await says(one, "doctor", "FAIL members 2 of 5 members failed.*gossip why there-")
        await why_finds(one, "there-2", "Its process is gone.*Start it")


@pytest.mark.cell(4, seconds=60)
async def test_this_machine_cut_off() -> None:
    async with lab() as the:
        *_, there = await the.pool("here-1", "here-2", "there-1")
        the.cable.cut()
        await says(there, "doctor", "FAIL members no other member answers: this machine is cut off")
        await shows(there, "No other member answers there-1.*cut off.*check its network")
        await why_finds(there, "here-1", "the agent's own machine cut off.*gossip doctor")


@pytest.mark.cell(4, seconds=60)
async def test_an_open_page_follows_a_partition_and_its_end() -> None:
    async with lab() as the:
        *_, there = await the.pool("here-1", "here-2", "there-1")
        well = r"^(?!.*Trouble).*No services or apps yet\s+The pool has 3 members"
        cut_off = "No other member answers there-1.*check its network"
        await shows(there, well, cut_off, well, after_each=(the.cable.cut, the.cable.mend))


@pytest.mark.cell(4, seconds=40)
async def test_a_frozen_process() -> None:
    async with lab() as the:
        one, _, there = await the.pool("here-1", "here-2", "there-1")
        there.process.send_signal(signal.SIGSTOP)
        await says(one, "doctor", "FAIL members 1 of 3 members failed.*gossip why there-1")
        await why_finds(one, "there-1", "Its process hangs.*restart it")


@pytest.mark.cell(5, seconds=20)
async def test_another_key_and_another_name_at_the_address() -> None:
    async with lab() as the:
        key = key_in(the.folder / "key")
        one, *others = await the.pool("here-1", "there-1", "there-2", options=[key])
        await kill(*others)
        await the.start("there-1", key_in(the.folder / "other"))
        await the.start("there-2", key, name="db-5")
        await doctor_reports(one, "key", "10.77.2.1")
        await why_finds(one, "there-1", "different encryption key.*the same key")
        await why_finds(one, "there-2", "db-5 is at its address now.*gossip force-leave there-2")


@pytest.mark.cell(4, seconds=20)
async def test_two_with_one_name() -> None:
    stays = "--enable-name-conflict-resolution=false"
    async with lab() as the:
        one, _ = await the.pool("here-1", "here-2", options=[stays])
        await the.start("there-1", stays, name="here-2")
        await doctor_finds(one, "here-2: .*10.77.2.1.*give one another --name")


@pytest.mark.cell(4, seconds=40)
async def test_a_wrong_address() -> None:
    async with lab() as the:
        one, _ = await the.pool("here-1", "here-2")
        there = await the.start("there-1", "--advertise=10.77.9.9:7946")
        await doctor_finds(there, "10.77.9.9:7946.*advertise", but_not="firewall")
        await why_finds(one, "there-1", "10.77.9.9:7946.*advertise", but_not="firewall")


@pytest.mark.cell(4, seconds=30)
async def test_udp_blocked() -> None:
    async with lab() as the:
        one, _, there = await the.pool("here-1", "here-2", "there-1")
        the.cable.drop("there", "udp")
        line = "the firewall here drops it.*nft insert rule .* udp dport 7946 accept"
        await doctor_finds(there, line, but_not="TCP")
        await why_finds(one, "there-1", "UDP .*gossip doctor", but_not="TCP")


@pytest.mark.cell(3, seconds=10)
async def test_a_wrong_clock() -> None:
    ahead = "env", f"LD_PRELOAD={FAKETIME}", "FAKETIME=+7200", "FAKETIME_DONT_FAKE_MONOTONIC=1"
    async with lab() as the:
        one = await the.start("here-1")
        await the.start("there-1", before=ahead)
        await doctor_finds(
            one, r"the clock of there-1 is 7\d\d\d s ahead.*timedatectl set-ntp true"
        )


@pytest.mark.cell(5, seconds=20)
async def test_no_majority() -> None:
    async with lab() as the:
        key, engine = key_in(the.folder / "key"), ("env", f"PYTHONPATH={SITE}:{PACKAGES}")
        one, other = [
            await the.start(at, key, f"--raft={the.folder / at}", "--raft-expect=2", before=engine)
            for at in ("here-1", "here-2")
        ]
        await says(one, "kv put a b", "", but_not="Error")
        await says(one, "doctor", "ok .* keys")
        await kill(other)
        await doctor_finds(one, "no majority for keys and locks.*here-2.*gossip recover")
        unread = r"^(?!.*no such key).*This key cannot be read now: .*(leader|majority)"
        await shows(one, unread, url=f"{PAGE}#/kv/a")


@pytest.mark.cell(2, seconds=20)
async def test_what_is_wrong_at_the_agent_itself() -> None:
    """A certificate that ends, a key that is not in use, a full disk, and too many clients."""
    with tempfile.TemporaryDirectory() as place, closing(Network()) as network:
        folder, host = Path(place), network.host(1)
        (folder / "cert").write_bytes(certificate())
        options = key_in(folder / "key"), f"--data-dir={folder}", f"--bind={host}:7946"
        options += f"--http={host}:8500", f"--http-cert-file={folder}/cert", f"--dns={host}:8600"
        few, url = ["prlimit", "--nofile=128"], f"https://{host}:8500/ui"
        async with (
            agent_in(few, "a", *options, rpc=f"--rpc-addr={host}:7373") as a,
            AsyncExitStack() as clients,
        ):
            a.inside = []
            await doctor_finds(a, "the HTTP certificate.* ends on .*gossip reload", url=url)
            key_in(folder / "key")
            await doctor_finds(a, "its first key is not the one in use.*gossip keys", url=url)
            resource.prlimit(a.process.pid, resource.RLIMIT_FSIZE, (0, resource.RLIM_INFINITY))
            await doctor_finds(a, "nothing can be written there.*free some space", url=url)
            for _ in range(56):
                _, writer = await asyncio.open_connection(host, 7373)
                clients.callback(writer.close)
            await doctor_finds(a, "of 128 files and connections are open.*LimitNOFILE", url=url)
