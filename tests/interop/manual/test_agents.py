"""The pages for those who run agents: operations, commands, trouble and locks."""

import re
import sys
from pathlib import Path
from textwrap import indent

import pytest

from tests.interop.manual.machine import ROOT, lines_of, machines, without_pip
from tests.interop.manual.operations import INSTALL, UPGRADE, operate
from tests.support.manual import block

API = "curl http://127.0.0.1:8500/v1"


@pytest.mark.cell(3, seconds=20)
async def test_agents_are_installed_get_a_new_key_and_are_upgraded():
    async with machines("10.0.0.5", "10.0.0.6") as both:
        for machine in both:
            await machine.run(f"ln -s {ROOT}/examples .; mkdir /opt/gossip")
            await machine.run(f"ln -s {Path(sys.executable).parent} /opt/gossip/bin")
        await operate(*both, without_pip(INSTALL), without_pip(UPGRADE))


@pytest.mark.cell(2)
async def test_a_handler_answers_a_query():
    async with machines("10.0.0.7") as [here]:
        await here.type(block("docs/operations.md", "--event-handler"))
        await here.until(block("docs/operations.md", "gossip query load"), r"web-1\W+\d+\.\d\d")


@pytest.mark.cell(2)
async def test_commands_and_programs_with_a_key_for_commands():
    async with machines("10.0.0.7") as [here]:
        said = await here.type(block("docs/commands.md", "> rpc.key"), "--key-file gossip.key")
        assert re.search("web-1.*alive", said)
        key = (here.home / "rpc.key").read_text().strip()
        here.write("stats.py", block("docs/commands.md", "rpc.blocking").replace("...", key))
        assert "'members': '1'" in await here.run("python stats.py")


# Each command of the list in docs/commands.md, in the order in which it is run: exit code and
# output.
COMMANDS = {
    "members --status": (0, "db-3"),
    "members --seed": (0, "db-1"),
    "services web": (0, "web-1"),
    "kv get": (0, "on"),
    "why db-3": (1, "failed at"),
    "why web db": (1, "web cannot call db"),
    "doctor": (1, "FAIL members"),
    "maint": (0, ""),
    "reload": (0, ""),
    "join": (0, ""),
    "event": (0, ""),
    "query": (0, "web-1.*long"),
    "keys": (0, "2"),
    "tags": (0, "zone=b"),
    "rtt": (0, " ms"),
    "info": (0, "web-1"),
    "reachability": (0, ""),
}


async def pool_with_a_failure(here, others):
    """The second of two others has crashed. The agent here has the service web."""
    agent = "gossip agent --bind 0.0.0.0 --key-file gossip.key --join 10.0.0.5"
    own = "--rpc-addr 127.0.0.1:7373 --tag role=web --tag old=1 --config-file agent.toml"
    here.write("agent.toml", "")
    await here.type(f"{agent} {own} --data-dir data --event-handler 'query:uptime=echo long'")
    jobs = [await other.start(f"{agent} --tag role=db", "started ") for other in others]
    await here.until("gossip members", "(alive.*){3}")
    await jobs[-1].stop("KILL")
    await here.until("gossip members --status failed", others[-1].home.name)
    await here.run(f"""{API}/agent/service/register -X PUT -d '{{"Name": "web"}}'""")


@pytest.mark.cell(4, seconds=30)
async def test_the_commands_for_operators():
    async with machines("10.0.0.7", ("db-1", "10.0.0.5"), ("db-3", "10.0.0.6")) as (here, *others):
        await pool_with_a_failure(here, others)
        await here.run(f"{API}/kv/flag/new -X PUT -d on")
        lines = lines_of(block("docs/commands.md", "gossip top"))

        def take(start):
            [line] = [each for each in lines if each.startswith(f"gossip {start}")]
            lines.remove(line)
            return line

        monitor = await here.start(take("monitor"))
        for start, (code, pattern) in COMMANDS.items():
            await here.until(take(start), pattern, code)
        await monitor.says("deploy")
        assert "db-3" in await here.type(block("docs/commands.md", "v1/gossip/why"))
        assert "disk" in await here.run(f"{API}/health/service/web")
        here.write("top", take("top"))
        await here.start("script -qc 'stty cols 120 rows 40; sh top' /dev/null", "db-1")
        await here.run(take("leave"))
        await others[0].until(f"{API}/agent/members", '"Name":"web-1"(?:(?!"Name").)*"Status":3')
        assert not lines


@pytest.mark.cell(4, seconds=20)
async def test_why_and_doctor_say_what_the_page_on_trouble_shows():
    async with machines("10.0.0.7", "10.0.0.5", ("db-1", "10.0.0.6")) as (here, *others):
        await pool_with_a_failure(here, others)
        command, *_, advice = block("docs/troubleshooting.md", "$ gossip why").splitlines()
        await here.until(command.removeprefix("$ "), re.escape(advice), code=1)
        command, _, fault, _ = block("docs/troubleshooting.md", "$ gossip doctor").splitlines()
        await here.until(command.removeprefix("$ "), re.sub(r"\d+", r"\\d+", fault), code=1)


@pytest.mark.cell(6, seconds=20)
async def test_a_lock_by_http():
    agent, *requests = lines_of(block("docs/consensus.md", "session/create"))
    addresses = "10.0.0.5", "10.0.0.6", "10.0.0.7"
    async with machines(*addresses) as three:
        for machine, address in zip(three, addresses, strict=True):
            await machine.type(agent.replace("10.0.0.5", address))
        await three[0].until(f"{API}/kv/ready -X PUT", "true")
        assert (await three[0].run("\n".join(requests))).strip() == "true"
        await three[1].until(f"{API}/kv/jobs/billing", '"Session"')


WITH_ASYNCIO = """
import asyncio

async def charge(token):
    print("charged", token)

async def job():
    print("the job ran")

async def main():
{text}
        await asyncio.Event().wait()  # the others need its vote

asyncio.run(main())
"""
WITHOUT = """
import signal
import gossip.blocking

def charge(token):
    print("charged", token)

node = gossip.blocking.Node(bind="0.0.0.0", key_file="gossip.key", seeds=["10.0.0.6"]).start()
{text}
    signal.pause()
"""


@pytest.mark.cell(6, seconds=20)
async def test_programs_with_and_without_asyncio_take_turns():
    first = WITH_ASYNCIO.format(text=indent(block("docs/consensus.md", "async with"), "    "))
    other = WITHOUT.format(text=block("docs/consensus.md", "consensus.blocking"))
    async with machines("10.0.0.5", "10.0.0.6", "10.0.0.7") as three:
        jobs = []
        for machine, text in zip(three, (first, other, other), strict=True):
            await machine.run("cp -p gossip.key /etc/")
            machine.write("app.py", text)
            jobs.append(await machine.start("python app.py"))
        await jobs[0].says("the job ran")
        said = "".join([await job.says(r"charged \d+\n") for job in jobs])
        assert len(set(re.findall(r"charged (\d+)", said))) == 3
