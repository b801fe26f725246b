"""With only a label, a key, `GOSSIP_BIND` and seeds, deploys lose no count and get none wrong."""

import asyncio

import pytest

from tests.interop.lab.counting_load import Load
from tests.interop.lab.site import SERVERS, WORKERS, site_with
from tests.support.processes import need

DJANGO = "tests.interop.django_views"
COMMANDS = {
    "uvicorn": SERVERS["uvicorn"],
    "django": f"gunicorn {DJANGO}:application --workers {WORKERS} --bind unix:http",
}
SLOW_SECONDS = 25
"""Longer than a node's join takes to give up, and shorter than an app's wait for its pool."""


@pytest.mark.cell(processes=9, seconds=100)
@pytest.mark.parametrize("server", COMMANDS)
async def test_a_reload_a_replaced_machine_and_a_slow_seed_keep_all_counts(server):
    need(server)
    async with site_with(COMMANDS[server]) as site:
        del site.environment["GOSSIP_SEED_WAIT"]
        site.environment["GOSSIP_LABEL"] = "shop"
        assert {*site.environment} == {
            f"GOSSIP_{x}" for x in ("LABEL", "KEY_FILE", "BIND", "SEEDS")
        }
        first, second, third, late = (site.add_machine() for _ in range(4))
        await asyncio.gather(first.start(), second.start())
        load = Load([first, second])
        try:
            await load.go_on()
            await first.reload()
            await load.go_on()
            await asyncio.gather(first.reload(), second.reload())
            await load.go_on()

            await load.replace(first, third)

            site.network.cables(late.name, plugged=False)
            plug = asyncio.get_running_loop().call_later(
                SLOW_SECONDS, lambda: site.network.cables(late.name, plugged=True)
            )
            try:
                await load.replace(second, late)
            finally:
                plug.cancel()
        finally:
            await load.end()
        print(f"{load.counts.total()} right counts, {load.unread} unread requests")
        assert "its start waits up to 45 s" in late.log()
        for machine in site.machines:
            assert "Traceback" not in machine.log()
