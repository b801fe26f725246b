"""What docs/operations.md, docs/kubernetes.md and the files they name set, are settings."""

from __future__ import annotations

import re
from pathlib import Path

import gossip
from gossip.agent.config.merge_sources import load_settings, variable_name
from gossip.agent.settings import ALL
from gossip.cli.agent import command

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/operations.md").read_text()
MANIFEST = (ROOT / "examples/kubernetes/gossip.yml").read_text()
VARIABLES = {variable_name(name) for name in ALL} | {"GOSSIP_CONFIG_FILE", "GOSSIP_CONFIG_DIR"}


def test_the_file_of_the_page_makes_a_node(tmp_path: Path) -> None:
    (text,) = re.findall(r"^```toml\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    file = tmp_path / "agent.toml"
    file.write_text(text.replace("/var/lib/gossip", str(tmp_path)))
    settings = load_settings({}, [str(file)], environment={})
    assert isinstance(settings.node_config(), gossip.NodeConfig)
    assert settings.agent.metrics_addr == "0.0.0.0:9746"


def test_the_variables_and_options_of_the_examples_are_known() -> None:
    options = {name for each in command.params for name in each.opts}
    unit = (ROOT / "examples/systemd/gossip.service").read_text()
    for text in (PAGE, unit, MANIFEST):
        assert set(re.findall(r"\bGOSSIP_[A-Z_]+", text)) <= VARIABLES | {"GOSSIP_X_Y"}
    (start,) = re.findall("^ExecStart=(.*)", unit, re.MULTILINE)
    (container,) = re.findall(r"command: \[gossip, agent, (.*)\]", MANIFEST)
    assert set(re.findall(r"--[\w-]+", start + container)) <= options


def test_the_services_of_the_kubernetes_page_are_defined(tmp_path: Path) -> None:
    page = (ROOT / "docs/kubernetes.md").read_text()
    (machine,) = re.findall(r"^```json\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)
    (tmp_path / "db.json").write_text(machine)
    found = load_settings({}, folders=[str(tmp_path)], environment={}).definitions.services
    assert {each["name"]: each["port"] for each in found.values()} == {"db": 5432}


def test_the_settings_of_the_manifest_keep_services_through_a_rollout() -> None:
    given = dict(re.findall(r'name: (GOSSIP_\w+), value: "(.*?)"', MANIFEST))
    settings = load_settings({}, environment=given)
    assert (settings.agent.leave_on_terminate, settings.agent.agent_grace) == (False, 30)
    [(host, port)] = set(re.findall(r"httpGet: {host: (.*), port: (\d+), path: /ui}", MANIFEST))
    assert settings.agent.http == f"{host}:{port}"
