"""The catalog of an agent with a `data_dir` and one file, in the test's process."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

from gossip.agent.component import Context
from gossip.agent.components.catalog import CatalogComponent
from gossip.agent.config.merge_sources import load_settings
from tests.support.catalog_nodes import node


@asynccontextmanager
async def catalog_agent(folder, *services, checks=()):
    """Runs the catalog of an agent whose file defines these services and separate checks."""

    def settings(services, checks):
        file = folder / "web.json"
        file.write_text(json.dumps({"services": services, "checks": checks}))
        return load_settings({"data_dir": str(folder)}, [str(file)], environment={})

    async def reload(*services, checks=()):
        context.definitions = settings(services, checks).definitions
        await component.apply()

    async with node("a") as own:
        given = settings(services, checks)
        context = Context(own, config=given.agent, definitions=given.definitions)
        component = CatalogComponent(context)
        async with component.running():
            yield SimpleNamespace(
                catalog=context.catalog, reload=reload, flush=context.save_registrations
            )


def statuses(agent):
    return {id: check.status for id, check in agent.catalog.own_checks.items()}
