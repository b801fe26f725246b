"""Machines for the commands of the manual.

Each has its own network, host name and processes, and its own changes to /etc, /opt, /usr and /var.
So a line can use port 8500 or write to /etc as on the page, and nothing of it remains. No route
leads out. A machine also has the programs that `peers/manual.sh` unpacks.
"""

from __future__ import annotations

import asyncio
import re
import sys
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager
from itertools import count, groupby
from pathlib import Path
from subprocess import DEVNULL, PIPE, STDOUT

import gossip
from tests.interop.engine.pool import PACKAGES, ROOT, SITE
from tests.interop.lab.cable import not_here
from tests.interop.lab.machines import Machines
from tests.interop.manual import systemctl
from tests.support.waiting import until

PATIENCE = 120.0
DEBIAN = ROOT / "build/debian/usr"
KEY = gossip.encode_key(gossip.generate_key())

# Commands that go on running, and what each prints when it is ready.
SERVERS = {
    r"gossip agent(?!.*&$)": "started ",
    r"gossip connect(?!.*( -- |&$))": "ready: ",
    r"gossip monitor": "",
    r"uvicorn": "startup complete",
    r"python examples/beside_consul": "",
}

# The first process of a machine. All others are killed when its standard input closes.
BOOT = r"""
mount -t tmpfs none /run
for folder in etc opt usr var; do
    mkdir -p /run/changes/$folder /run/scratch/$folder
    lower=/$folder
    [ $folder != usr ] || lower=$1:/usr
    mount -t overlay -o lowerdir=$lower,upperdir=/run/changes/$folder,workdir=/run/scratch/$folder \
        none /$folder
done
mount -o remount,bind,ro /sys
hostname "$2"
sed -i "/^root:/s|:/root:|:$HOME:|" /etc/passwd
mkdir -p /etc/systemd/system /etc/systemd/network
rm -f /etc/resolv.conf
echo "nameserver 127.0.0.1" > /etc/resolv.conf
echo "127.0.0.1 localhost $2" > /etc/hosts
printf 'silent\nshow-error\nfail-with-body\n' > "$HOME/.curlrc"
printf '#!/bin/sh\nexec %s %s "$@"\n' "$3" "$4" > /usr/local/bin/systemctl
chmod +x /usr/local/bin/systemctl
echo up
read -r _
"""


def lines_of(text):
    """The commands of a block."""
    return text.replace("\\\n", "").splitlines()


def without_pip(text):
    """Without the commands that build the package, which `slow.py` runs."""
    return re.sub(r"^(\S*pip install|python3 -m venv) .*?(&& |\n)", "", text, flags=re.M)


async def eventually(look, pattern):
    """Looks until the text matches, and returns it. Files and pools give no signal to wait for."""
    end = asyncio.get_running_loop().time() + PATIENCE

    async def match():
        found = re.search(pattern, text := await look(), re.S)
        assert found or asyncio.get_running_loop().time() < end, f"no {pattern!r} in:\n{text}"
        return found

    return (await until(match, seconds=None, every=0.2)).string


class Job:
    """A shell at a machine. What it prints goes to a file, also after it has ended."""

    def __init__(self, machine, text, process, output):
        self.machine, self.text, self.process, self.output = machine, text, process, output

    def said(self):
        return self.output.read_text(errors="replace")

    async def says(self, pattern):
        async def look():
            ended, said = self.process.returncode is not None, self.said()
            assert not ended or re.search(pattern, said, re.S), f"{self.text} has ended:\n{said}"
            return said

        return await eventually(look, pattern)

    async def ended(self, within=PATIENCE):
        """Its exit code."""
        return await asyncio.wait_for(self.process.wait(), within)

    async def stop(self, signal="TERM"):
        """Signals its process group, and waits until that is empty."""
        group = f"-$(cat {self.output}.pid)"
        await self.machine.run(f"kill -{signal} -- {group}")
        await self.machine.until(f"! kill -0 -- {group}")


class Machine:
    """Root's home is the working directory. It has the pool's key, in gossip.key."""

    def __init__(self, home):
        self.home = home
        self.jobs = []
        self._numbers = count()
        self.environment = {
            "HOME": home,
            "LANG": "C.UTF-8",
            "PATH": f"{Path(sys.executable).parent}:/usr/local/bin:/usr/sbin:/usr/bin",
            "PYTHONPATH": f"{SITE}:{PACKAGES}",
            "PYTHONUNBUFFERED": "1",
        }

    def _clean(self):
        return "env", "-i", "-C", self.home, *(f"{k}={v}" for k, v in self.environment.items())

    async def boot(self, network, programs=DEBIAN):
        """programs: a folder whose files are added to /usr."""
        self.home.mkdir()
        self.write("gossip.key", KEY)
        spaces = "--mount", "--uts", "--ipc", "--pid", "--fork", "--mount-proc", "--kill-child"
        boot = BOOT, "boot", programs, self.home.name, sys.executable, systemctl.__file__
        self._first = await asyncio.create_subprocess_exec(
            *network, *self._clean(), "unshare", *spaces, "bash", "-ec", *boot,
            stdin=PIPE, stdout=PIPE, stderr=STDOUT,
        )  # fmt: skip
        said = await self._first.stdout.readline()
        assert said == b"up\n", said

    async def halt(self):
        self._first.stdin.close()
        await self._first.communicate()
        for job in self.jobs:
            await job.ended()

    def write(self, name, text):
        """A file in the home, which only root can read."""
        (self.home / name).touch(0o600)
        (self.home / name).write_text(text)

    async def install(self, path, text):
        self.write("installed", text)
        await self.run(f"install -D -m 644 installed {path}")

    async def start(self, text, ready=""):
        """Starts commands in a terminal of their own, and waits until they print `ready`."""
        first, output = self._first.pid, self.home / f".job-{next(self._numbers)}"
        spaces = "--net", "--mount", "--uts", "--ipc", f"--pid=/proc/{first}/ns/pid_for_children"
        shell = "setsid", "bash", "-e", "-o", "pipefail", "-c", f"echo $$ > {output}.pid\n{text}"
        with output.open("w") as file:
            process = await asyncio.create_subprocess_exec(
                "nsenter", f"--target={first}", *spaces, *self._clean(), *shell,
                stdin=DEVNULL, stdout=file, stderr=STDOUT,
            )  # fmt: skip
        self.jobs.append(job := Job(self, text, process, output))
        await job.says(ready)
        return job

    async def run(self, text, code=0, within=PATIENCE):
        """What commands print. They must succeed, and so must the requests of curl."""
        job = await self.start(text)
        assert await job.ended(within) == code, f"{text}\n{job.said()}"
        return job.said()

    async def until(self, text, pattern="", code=0):
        """Repeats commands until they end with this code, and what they print matches."""

        async def look():
            job = await self.start(text)
            ended = await job.ended()
            self.jobs.remove(job)
            return f"exit {ended}\n{job.said()}"

        return await eventually(look, rf"\Aexit {code}\n.*?(?:{pattern})")

    async def type(self, text, dots=""):
        """Follows a block as a reader does, who leaves a server running and takes another terminal.

        dots: the options that `...` stands for. Returns what the other commands print.
        """
        said = ""
        lines = [re.sub(r" \.\.\.$", f" {dots}", line) for line in lines_of(text)]
        for ready, some in groupby(lines, _ready_text):
            if ready is None:
                said += await self.run("\n".join(some))
            else:
                for line in some:
                    await self.start(line, ready)
        return said

    async def stop(self, command):
        """Ends the last job that has this command."""
        await [job for job in self.jobs if command in job.text][-1].stop()


def _ready_text(line):
    return next((ready for start, ready in SERVERS.items() if re.match(start, line)), None)


@asynccontextmanager
async def machines(*addresses):
    """Machines web-1, web-2, ... on one cable. Each has an address, or several with spaces between.
    A pair of a name and an address gives another name."""
    if not DEBIAN.exists():
        not_here("tests/interop/peers/manual.sh has not been run")
    async with AsyncExitStack() as stack:
        network = stack.enter_context(Machines())
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        made = []
        for number, given in enumerate(addresses, 1):
            name, own = given if isinstance(given, tuple) else (f"web-{number}", given)
            first, *others = own.split()
            network.machine(name, lan=first)
            made.append(machine := Machine(folder / name))
            await machine.boot(network.inside(name))
            stack.push_async_callback(machine.halt)
            for other in others:
                await machine.run(f"ip address add {other}/24 dev eth0")
        try:
            yield made
        except BaseException as error:
            for machine in made:
                for job in machine.jobs:
                    error.add_note(f"{machine.home.name}$ {job.text}\n{job.said()[-2000:]}")
            raise
