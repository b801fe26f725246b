"""The component that serves Prometheus metrics."""

from __future__ import annotations

from collections.abc import Callable
from importlib.util import find_spec
from typing import TYPE_CHECKING

import gossip
from gossip._util.packages import install_hint
from gossip.agent.component import Context, ServerComponent
from gossip.servers.metrics import Server

if TYPE_CHECKING:
    from prometheus_client import CollectorRegistry


def _registry(context: Context) -> CollectorRegistry:
    """Raises ImportError where `prometheus-client` is not installed."""
    from prometheus_client import CollectorRegistry

    from gossip.agent.components.metrics_collector import AgentCollector
    from gossip.contrib.prometheus import GossipCollector

    registry = CollectorRegistry()
    registry.register(GossipCollector(context.member))
    registry.register(AgentCollector(context))
    return registry


def metrics_renderer(context: Context) -> Callable[[], bytes] | None:
    """Returns a function that renders the metrics for HTTP, or None without `prometheus-client`."""

    def latest() -> bytes:
        from prometheus_client import generate_latest  # lazy: most agents are never scraped

        return generate_latest(_registry(context))

    return None if find_spec("prometheus_client") is None else latest


class MetricsComponent(ServerComponent[Server]):
    supports_bare = True
    settings, description = ("metrics_addr",), "metrics are served"

    def create_server(self, address: str) -> Server:
        try:
            from prometheus_client import make_wsgi_app

            return Server(make_wsgi_app(_registry(self.context)), address)
        except ImportError:
            text = f"needs prometheus-client: {install_hint('prometheus')}"
            raise gossip.ConfigError({"metrics_addr": text}) from None

    @property
    def display_address(self) -> str:
        return f"http://{super().display_address}/metrics"
