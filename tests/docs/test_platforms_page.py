"""The stack file of docs/where-it-runs.md. No Docker engine runs here, so the test gives its
variables and its secret to the code that configures a node."""

import base64
import os
import re

import yaml

import gossip
from gossip._io.env_defaults import apply_environment
from gossip._io.key_sources import find_keys
from tests.support.manual import ROOT


def test_the_stack_file_gives_both_services_the_same_seeds_and_a_private_key(tmp_path, caplog):
    stack = yaml.safe_load((ROOT / "examples/compose/stack.yml").read_text())
    dockerfile = (ROOT / "examples/compose/Dockerfile").read_text()
    image = dict(re.findall(r"^(USER|EXPOSE) (.*)", dockerfile, re.MULTILINE))
    key = os.urandom(32)
    assert [*stack["services"]] == ["shop", "web"]
    for name, service in stack["services"].items():
        (secret,) = service["secrets"]
        assert secret["source"] in stack["secrets"]
        assert secret["uid"] == image["USER"]
        assert image["EXPOSE"] in service["healthcheck"]["test"][-1]
        mounted = tmp_path / name / secret["source"]
        mounted.parent.mkdir()
        mounted.write_bytes(base64.b64encode(key) + b"\n")
        mounted.chmod(secret["mode"])
        environment = {
            variable: value.replace("/run/secrets", str(mounted.parent))
            for variable, value in service["environment"].items()
        }

        config = apply_environment(gossip.NodeConfig(), environment)

        assert config.bind_address == ("0.0.0.0", 7946)
        assert [*config.seeds] == [f"tasks.{each}" for each in stack["services"]]
        assert find_keys(config, environment) == (key,)
    assert not caplog.records
