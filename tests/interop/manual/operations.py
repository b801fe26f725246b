"""The steps of docs/operations.md that the quick and the slow tests share."""

from tests.interop.manual.machine import lines_of
from tests.support.manual import block

INSTALL, UPGRADE = block("docs/operations.md", "venv"), block("docs/operations.md", "--upgrade")


async def copy_key(first, others, source):
    key = await first.run(f"cat {source}")
    for machine in first, *others:
        machine.write("copied.key", key)
        await machine.run("cp -p copied.key /etc/gossip/gossip.key")


async def operate(first, second, install, upgrade):
    """Follows the page on two machines. They stand in a checkout."""
    for machine in first, second:
        await machine.run(install, within=1800)
        await machine.install("/etc/gossip/agent.toml", block("docs/operations.md", "[tags]"))
    assert await first.run("systemd-analyze verify /etc/systemd/system/gossip.service") == ""
    await first.type(block("docs/operations.md", "> /etc/gossip/gossip.key"))
    await copy_key(first, [second], "/etc/gossip/gossip.key")
    start, export, members, reachability = lines_of(block("docs/operations.md", "enable --now"))
    alone = await first.run(start)
    assert alone.count("WARNING") == alone.count("no seed answered")
    assert "WARNING" not in await second.run(start)
    assert "--rpc-auth-file" in await first.run("gossip keys", code=3)
    await second.until(f"{export}\n{members}", "web-1.*alive.*role=web.*web-2.*alive")
    await second.until(f"{export}\n{reachability}")
    assert "gossip_members" in await first.run("curl http://10.0.0.6:9746/metrics")

    await first.type(f"{export}\n" + block("docs/operations.md", "keys rotate"))
    await copy_key(first, [second], "new.key")
    *restart, reachability = lines_of(upgrade)
    await second.run("\n".join(restart), within=1800)
    await second.until(f"{export}\n{members}", "web-1[^\n]*alive")
    await second.until(f"{export}\n{reachability}")
