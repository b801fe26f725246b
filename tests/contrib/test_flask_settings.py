"""Several Flask applications in one process, whose node has the settings of the last one."""

import os
import re
import subprocess
import sys

import pytest

from tests.support.processes import need

PROGRAM = """
import flask
from gossip.contrib.flask import init_app

for settings in {!r}:
    app = flask.Flask("site")
    app.config.update(settings)
    init_app(app)
"""
SHOP = {"GOSSIP_LABEL": "shop", "GOSSIP_RETRY_JOIN": 0, "GOSSIP_SEEDS": ""}


def run(*applications, **variables):
    need("flask")
    environment = {name: value for name, value in os.environ.items() if "PYTEST" not in name}
    command = sys.executable, "-c", PROGRAM.format(applications)
    return subprocess.run(command, env=environment | variables, capture_output=True, text=True)


def test_a_second_application_that_would_drop_settings_is_refused():
    done = run(SHOP, {})
    assert done.returncode == 1
    error = done.stderr.rpartition("ConfigError")[2]
    assert re.findall(r"GOSSIP_\w+", error) == ["GOSSIP_LABEL", "GOSSIP_RETRY_JOIN"]
    assert "an earlier application" in error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("later", "variables"),
    [
        (SHOP, {}),
        ({"GOSSIP_LABEL": "admin", "GOSSIP_RETRY_JOIN": None}, {}),
        ({}, {"GOSSIP_LABEL": "shop", "GOSSIP_RETRY_JOIN": "0"}),
        ({"TESTING": True}, {}),
    ],
    ids=["same settings", "own settings", "environment", "test"],
)
def test_settings_that_are_repeated_or_replaced_are_accepted(later, variables):
    done = run(SHOP, later, **variables)
    assert (done.returncode, done.stderr) == (0, "")
