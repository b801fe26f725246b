"""The Docker files of docs/where-it-runs.md. No Docker engine runs here, so a test gives their
variables and secrets to the code that configures a node."""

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


def test_compose_has_its_store_on_a_named_volume_that_the_user_of_the_image_owns():
    compose = yaml.safe_load((ROOT / "examples/compose/compose.yml").read_text())
    dockerfile = (ROOT / "examples/compose/Dockerfile").read_text()
    service = compose["services"]["views"]
    folder = service["environment"]["GOSSIP_STORE"]
    (volume,) = compose["volumes"]
    assert service["volumes"] == [f"{volume}:{folder}"]
    as_root, user = re.search(r"\nWORKDIR (.*\n)USER (\d+)", dockerfile, re.DOTALL).groups()
    assert f"RUN install -d -o {user} -m 700 {folder}\n" in as_root
    assert "GOSSIP_STORE" not in dockerfile  # each pod of workers.yml would get its own store
