"""Prints pickles of the public classes of the imported gossip, for `test_pickles.py`.

After a release, with its build in SITE:

    PYTHONPATH=SITE python -P tests/support/release_pickles.py > tests/vectors/pickles.json
"""

from __future__ import annotations

import asyncio
import dataclasses
import importlib
import json
import pickle
from base64 import b64encode
from collections.abc import Iterator
from typing import Any

import gossip
import gossip.catalog

PACKAGES = "gossip", "gossip.catalog", "gossip.consensus", "gossip.mesh", "gossip.rpc"


def public_dataclasses() -> Iterator[tuple[str, Any]]:
    for package in PACKAGES:
        module = importlib.import_module(package)
        for name in module.__all__:
            value = getattr(module, name)
            if isinstance(value, type) and dataclasses.is_dataclass(value):
                yield f"{package}.{name}", value


def labelled(cls: Any) -> Any:
    """An instance whose fields hold their own names, so that a misplaced value shows."""
    instance = object.__new__(cls)
    for field in dataclasses.fields(cls):
        object.__setattr__(instance, field.name, {field.name: ""})
    return instance


async def of_a_running_node() -> list[object]:
    """Values as programs get them, with the addresses, enums and bytes that are inside."""
    async with (
        gossip.Node("web-1", bind="127.0.0.1:0", tags={"role": "web"}, state=True) as node,
        gossip.catalog.Services(node) as services,
    ):
        await services.register("web", port=80)
        [member] = node.members()
        return [member, gossip.MemberJoined(member), *services.find("web")]


def encoded(value: object) -> str:
    return b64encode(pickle.dumps(value)).decode()


if __name__ == "__main__":
    classes = {
        name: {
            "fields": " ".join(field.name for field in dataclasses.fields(cls)),
            "pickle": encoded(labelled(cls)),
        }
        for name, cls in public_dataclasses()
    }
    real = encoded(asyncio.run(of_a_running_node()))
    print(json.dumps({"classes": classes, "real": real}, indent=1))
