"""Three agents with Raft, set up by docs/operations.md, get new secrets by SECURITY.md."""

import asyncio
import json
import re
import sys
from base64 import b64decode
from collections import Counter
from pathlib import Path

import pytest

from tests.interop.manual import secret_clients
from tests.interop.manual.machine import ROOT, lines_of, machines, without_pip
from tests.interop.manual.operations import INSTALL, copy_key
from tests.support.manual import block

START, EXPORT, *_ = lines_of(block("docs/operations.md", "enable --now"))
CLIENT = f"PYTHONPATH=$PYTHONPATH:{ROOT} exec python -m {secret_clients.__name__}"
API = 'curl -H "X-Consul-Token: $(cat /etc/gossip/http.token)" http://127.0.0.1:8500/v1'
TOKENS = secret_clients.TOKENS
SETTINGS = """\
raft = "/var/lib/gossip/raft"
raft_port = 8300
http_token_file = "/etc/gossip/http.token"
http_read_token_file = "/etc/gossip/read.token"
http_service_token_file = ["web=/etc/gossip/web.token"]
service = { name = "web", port = 80 }
"""


async def generate(machine, *names):
    for name in names:
        await machine.run(f"umask 077; gossip keygen > new; mv new /etc/gossip/{name}")


async def install(machine):
    await machine.run(f"ln -s {ROOT}/examples .; mkdir /opt/gossip")
    await machine.run(f"ln -s {Path(sys.executable).parent} /opt/gossip/bin")
    await machine.run(without_pip(INSTALL))
    settings = SETTINGS + block("docs/operations.md", "[tags]")
    await machine.install("/etc/gossip/agent.toml", settings)
    await generate(machine, *TOKENS)


async def opened_by(machine, folder):
    """What the secrets in a folder give access to."""
    found = (await machine.run(f"{CLIENT} working {folder}")).split()
    # The command sends with the first key, and needs the current one to read the reply.
    await machine.run(f"umask 077; awk 1 {folder}/gossip.key /etc/gossip/gossip.key > both.key")
    visit = await machine.start("gossip members --seed 127.0.0.1 --key-file both.key")
    return [*found, "gossip"] if await visit.ended() == 0 else found


async def resume(holder, label):
    await holder.machine.run(f"kill -USR1 $(cat {holder.output}.pid)")
    return re.search(f"{label}: (.*)", await holder.says(rf"{label}: .*\n"))[1]


async def replace_tokens_and_rpc_key(machine):
    holder = await machine.start(f"{CLIENT} hold", "open: 200 200 200 3")
    await generate(machine, *TOKENS, "rpc.key")
    await machine.run("systemctl reload gossip")
    await machine.until(f"{API}/agent/self")
    assert await resume(holder, "HTTP") == "403 403 403 403"
    assert await opened_by(machine, "old") == ["rpc"]  # a credential needs a restart
    await machine.run("systemctl restart gossip")
    assert await resume(holder, "RPC") == "closed"
    await machine.until(f"{API}/kv/ready -X PUT -d 1", "true")
    assert await opened_by(machine, "old") == []
    assert await opened_by(machine, "/etc/gossip") == [*TOKENS, "rpc", "raft", "gossip"]


@pytest.mark.cell(12, seconds=60)
async def test_no_write_is_lost_and_no_old_secret_works():
    async with machines("10.0.0.5", "10.0.0.6", "10.0.0.7") as three:
        first, *others = three
        await asyncio.gather(*map(install, three))
        await copy_key(first, others, "gossip.key")
        await asyncio.gather(*(each.run(f"cp -a /etc/gossip old; {START}") for each in three))
        loads = [await each.start(f"{CLIENT} load", "written.*found 3") for each in three]
        began = [each.said().rfind("\n") for each in loads]

        await first.type(f"{EXPORT}\n" + block("docs/operations.md", "keys rotate"))
        await copy_key(first, others, "new.key")
        for machine in three:
            await replace_tokens_and_rpc_key(machine)

        for each in loads:
            await each.says(rf"\A.{{{len(each.said())}}}.*written.*found 3")
            await each.stop()
        results = "\n".join(each.said()[at:] for each, at in zip(loads, began, strict=True))
        print(Counter(re.findall("written|found .*|failed .*", results)))
        assert "found 0" not in results
        written = re.findall(r"written (.*)\n", results)
        for machine in three:
            rows = json.loads(await machine.run(f"{API}/kv/web-?recurse"))
            stored = {row["Key"]: b64decode(row["Value"]).decode() for row in rows}
            assert [key for key in written if stored.get(key) != key] == []
            log = "".join(job.said() for job in machine.jobs if "systemctl" in job.text)
            assert not re.search("ERROR|still works|is ignored|restart the agent", log)
