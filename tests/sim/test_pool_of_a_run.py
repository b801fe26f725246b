"""A user's tests do not meet the development server that runs beside them."""

import os
import subprocess
import sys

import pytest

import gossip.blocking
from gossip._io.isolation import own_pool
from tests.support.manual import block
from tests.support.processes import need

pytestmark = pytest.mark.sockets(runs=1)

HEADER = "GOSSIP_LABEL is ignored"
COUNT = """
import gossip.blocking

def test_members():
    with gossip.blocking.Node() as node:
        print("members:", len(node.alive()), "label:", node.config.label)
"""
CHILD = """
import subprocess, sys, gossip.blocking

def test_child():
    with gossip.blocking.Node():
        code = "import test_count; test_count.test_members()"
        subprocess.run([sys.executable, "-c", f"import sys; sys.path.append('.'); {code}"])
"""
SIMULATED = """
import os, gossip, gossip.sim

@gossip.sim.test(seeds=1)
async def test_simulated(world):
    assert "_GOSSIP_ISOLATED" not in os.environ
    assert gossip.Node().config.label == ""
    assert gossip.Node().config.bind == gossip.NodeConfig().bind

def test_afterwards():
    assert gossip.Node().config.label.startswith("test-")
"""
PREPARED = """
import gossip.blocking

def test_rows(monkeypatch, caplog):
    def read():
        with gossip.blocking.Node(label="saved", store="./saved", state=True) as node:
            return node.state.shared.get("mode")

    assert read() is None
    assert "set GOSSIP_LABEL to it in the test" in caplog.text
    monkeypatch.setenv("GOSSIP_LABEL", "saved")
    assert read() == b"on"
"""
UNITTEST = """
import unittest, test_manual

class Members(unittest.TestCase):
    def test_alone(self):
        test_manual.test_members()
"""


@pytest.fixture
def server(monkeypatch, tmp_path):
    """A node with the variables that the developer's shell exports."""
    for name, value in (own_pool() | {"GOSSIP_LABEL": "shop"}).items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (tmp_path / "test_count.py").write_text(COUNT)
    with gossip.blocking.Node() as node:
        yield node


def run(folder, *arguments, runner=("pytest", "-s", "-p", "gossip.sim.plugin"), **variables):
    variables["PYTHONPATH"] = os.pathsep.join([os.environ["PYTHONPATH"], str(folder)])
    done = subprocess.run(
        [sys.executable, "-m", *runner, *arguments],
        cwd=folder,
        env=os.environ | variables,
        capture_output=True,
        text=True,
        timeout=120,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_a_run_and_its_children_have_a_pool_of_their_own(server, tmp_path):
    (tmp_path / "test_child.py").write_text(CHILD)
    (tmp_path / "test_simulated.py").write_text(SIMULATED)
    output = run(tmp_path, GOSSIP_CIDRS_ALLOWED="10.0.0.0/8")
    assert "members: 2 label: test-" in output
    assert "members: 1 label: test-" in output
    assert HEADER in output
    assert len(server.members()) == 1


@pytest.mark.slow
def test_a_test_is_told_how_to_open_the_rows_of_a_prepared_store(server, tmp_path, monkeypatch):
    monkeypatch.setenv("GOSSIP_LABEL", "saved")
    with gossip.blocking.Node(store=str(tmp_path / "saved"), state=True) as node:
        node.state.shared["mode"] = b"on"
    (tmp_path / "test_prepared.py").write_text(PREPARED)
    run(tmp_path, "test_prepared.py")


@pytest.mark.slow
def test_seeds_name_the_pool_that_is_tested(server, tmp_path):
    output = run(tmp_path, GOSSIP_SEEDS=str(server.address))
    assert "members: 2 label: shop" in output
    assert HEADER not in output


@pytest.mark.slow
def test_a_conftest_names_the_pool_that_is_tested(server, tmp_path):
    pool = {name: os.environ[name] for name in own_pool()}
    (tmp_path / "conftest.py").write_text(f"import os\nos.environ.update({pool})")
    assert "members: 2 label: shop" in run(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["pytest", "unittest"])
def test_the_test_of_the_manual_stays_out_of_the_running_server(server, tmp_path, runner):
    need("fastapi", "httpx")
    (tmp_path / "service.py").write_text(block("docs/web.md", "greet("))
    (tmp_path / "test_manual.py").write_text(block("docs/web.md", "TestClient"))
    (tmp_path / "test_case.py").write_text(UNITTEST)
    options = {"runner": ["unittest"]} if runner == "unittest" else {}
    run(tmp_path, "test_case.py", **options)
    assert len(server.members()) == 1
