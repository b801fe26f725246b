"""The JSON of `gossip services`, which is the same with an agent and without one."""

from __future__ import annotations

from typing import Any

from gossip._util.jsonable import to_jsonable
from gossip.catalog import Catalog, Instance


def list_services(catalog: Catalog, name: str) -> dict[str, Any]:
    """Lists the instances of one service, or of all if `name` is empty. A lookup ignores case,
    so `Web` and `web` need only one."""
    names = [name] if name else {each.lower(): each for each in catalog.services()}.values()
    return {"services": [_instance_to_json(each) for name in names for each in catalog.find(name)]}


def _instance_to_json(each: Instance) -> dict[str, Any]:
    return {
        "service": to_jsonable(each.name),
        "id": to_jsonable(each.id),
        "node": to_jsonable(each.node),
        "address": to_jsonable(each.address),
        "port": each.port,
        "status": str(each.status),
        "tags": to_jsonable(each.tags),
        "checks": [
            {
                "id": to_jsonable(check.id),
                "name": to_jsonable(check.name),
                "status": str(check.status),
                "output": to_jsonable(check.output),
                "notes": to_jsonable(check.notes),
            }
            for check in each.checks
        ],
    }
