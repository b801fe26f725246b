"""The `AppConfig` that Django finds for "gossip.contrib.django"."""

from __future__ import annotations

from typing import Any

from django.apps import AppConfig

from gossip.contrib._integration import runner
from gossip.contrib.django import _setup


class GossipConfig(AppConfig):  # type: ignore[misc]  # Django has no types
    name = "gossip.contrib.django"
    label = "gossip"

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        _setup.install()  # not in `ready`: models, and the `ready` of others, may use an app

    def ready(self) -> None:
        runner.start_with_servers()  # a later one of INSTALLED_APPS may have imported daphne
