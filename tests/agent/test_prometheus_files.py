"""The alerts and the dashboard of examples/prometheus ask for what a node exports."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path

import pytest

from gossip.agent.components.metrics_collector import AgentCollector
from gossip.cli.main import COMMANDS
from gossip.consensus.membership import Server
from gossip.contrib.prometheus import GossipCollector

from .full_agent import whole_agent

pytestmark = pytest.mark.sockets


FOLDER = Path(__file__).resolve().parents[2] / "examples/prometheus"
ALERTS = FOLDER / "alerts.yml"
REQUIRED = os.environ.get("GOSSIP_REQUIRE_EXAMPLES", "0") not in ("", "0")


def expressions() -> Iterator[str]:
    board = json.loads((FOLDER / "dashboard.json").read_text())
    # tests/contrib/test_worker_metrics.py checks the later panels, which show workers.
    for panel in takewhile(lambda each: each["title"] != "Apps", board["panels"]):
        yield from (target["expr"] for target in panel.get("targets", []))
    # An expression goes on in lines that are indented further.
    yield from re.findall(r"^ +expr: (.*(?:\n {10}.*)*)", ALERTS.read_text(), re.MULTILINE)


async def test_each_query_names_metrics_and_labels_that_an_agent_exports(
    tmp_path, monkeypatch
) -> None:
    exported: dict[str, dict[str, set[str]]] = {}
    async with whole_agent(tmp_path, monkeypatch) as context:
        await context.catalog.register("web")
        context.group.membership.servers = [Server("1", "a", voter=True, leader=True, healthy=True)]
        for metric in [
            *GossipCollector(context.node).collect(),
            *AgentCollector(context).collect(),
        ]:
            exported.setdefault(metric.name, {})  # nobody flaps
            for sample in metric.samples:
                labels = exported.setdefault(sample.name, {})
                for label, value in sample.labels.items():
                    labels.setdefault(label, set()).add(value)
    asked = list(expressions())
    assert len(asked) > 20
    for expression in asked:
        found = re.findall(r"(gossip_\w+)(?:\{(.*?)\})?", expression)
        assert found, expression
        for name, selector in found:
            assert name in exported, expression
            for label, sign, value in re.findall(r'(\w+)(=~|!=|=)"(.*?)"', selector):
                if label != "job":
                    values = value.split("|") if sign == "=~" else [value]
                    assert set(values) <= exported[name][label], expression


def test_the_alerts_name_commands_that_there_are() -> None:
    named = re.findall(r"`gossip ([a-z-]+)", ALERTS.read_text())
    assert len(named) >= ALERTS.read_text().count("- alert:")
    assert set(named) <= COMMANDS.keys()


@pytest.mark.skipif(shutil.which("promtool") is None and not REQUIRED, reason="needs promtool")
def test_promtool_accepts_the_files() -> None:
    for what, file in (("rules", ALERTS), ("config", FOLDER / "prometheus.yml")):
        done = subprocess.run(["promtool", "check", what, file], capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.skipif(shutil.which("promtool") is None and not REQUIRED, reason="needs promtool")
def test_every_alert_fires() -> None:
    rules = Path(__file__).with_name("alerts.yml")
    names = re.findall(r"- alert: (\w+)", ALERTS.read_text())
    assert sorted(names) == sorted(re.findall(r'{alertname="(\w+)"}', rules.read_text()))
    done = subprocess.run(["promtool", "test", "rules", rules], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
