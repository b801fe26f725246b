"""The blocking API, for programs that do not run on asyncio: Flask, Django, Celery, scripts.

    with gossip.blocking.Node("web-1", bind="10.0.0.7:7946", seeds=["10.0.0.5"]) as node:
        for event in node.events():
            ...

Names, arguments and behavior match the asyncio API; calls that are awaited there block here.
"""

from typing import TYPE_CHECKING

from gossip.blocking.app import App, Function
from gossip.blocking.memberlist import Memberlist, Subscription
from gossip.blocking.node import Node, PoolKeys, Query
from gossip.blocking.topic import Topic

if TYPE_CHECKING:
    from gossip._app.cache.cache import BlockingCache as Cache
    from gossip._app.presence.presence import BlockingPresence as Presence
    from gossip._app.presence.presence import PresenceEntry
    from gossip._app.rate_limit.limit import BlockingLimit as Limit
else:

    def __getattr__(name: str) -> object:
        """Imports the class of a feature at its first use, because few apps declare them all."""
        if name == "Cache":
            from gossip._app.cache.cache import BlockingCache as found
        elif name == "Limit":
            from gossip._app.rate_limit.limit import BlockingLimit as found
        elif name == "Presence":
            from gossip._app.presence.presence import BlockingPresence as found
        elif name == "PresenceEntry":
            from gossip._app.presence.presence import PresenceEntry as found
        else:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        globals()[name] = found
        return found

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})


__all__ = [
    "App",
    "Cache",
    "Function",
    "Limit",
    "Memberlist",
    "Node",
    "PoolKeys",
    "Presence",
    "PresenceEntry",
    "Query",
    "Subscription",
    "Topic",
]
