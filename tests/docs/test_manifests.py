"""What the manifests and the unit need to lose nothing. ci/kubernetes runs the manifests."""

import re
import shlex
import socket
import subprocess
import sys

import pytest
import yaml

import gossip
from gossip._io.env_defaults import apply_environment
from gossip._io.limits import SEED_WAIT_SECONDS
from gossip.agent.config.merge_sources import load_settings
from tests.support.manual import ROOT
from tests.support.processes import running
from tests.support.waiting import SECONDS_MAX

EXAMPLES = ROOT / "examples/kubernetes"


def spec(file, kind):
    objects = yaml.safe_load_all((EXAMPLES / file).read_text())
    return next(each["spec"] for each in objects if each["kind"] == kind)


def container(file, kind):
    return spec(file, kind)["template"]["spec"]["containers"][0]


def variables(file, kind):
    return {each["name"]: each["value"] for each in container(file, kind)["env"] if "value" in each}


@pytest.mark.parametrize(
    ("file", "kind"), [("workers.yml", "Deployment"), ("controller.yml", "StatefulSet")]
)
def test_a_drain_stops_one_pod_at_a_time_and_waits_for_a_response_of_the_next(file, kind):
    selector = spec(file, kind)["selector"]
    assert spec(file, "PodDisruptionBudget") == {"maxUnavailable": 1, "selector": selector}
    assert "httpGet" in container(file, kind)["readinessProbe"]


def test_the_controller_spreads_over_zones_and_still_over_hosts_that_have_no_zone():
    """The scheduler applies no spread constraint to a node that lacks the key of any."""
    pod = spec("controller.yml", "StatefulSet")["template"]["spec"]
    [hosts] = pod["topologySpreadConstraints"]
    [zones] = pod["affinity"]["podAntiAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert hosts["topologyKey"] == "kubernetes.io/hostname"
    assert zones["podAffinityTerm"]["labelSelector"] == hosts["labelSelector"]
    [variable] = [each for each in pod["containers"][0]["env"] if each["name"] == "GOSSIP_ZONE"]
    label = zones["podAffinityTerm"]["topologyKey"]
    assert variable["valueFrom"]["fieldRef"]["fieldPath"] == f"metadata.labels['{label}']"


def test_workers_wait_for_their_pool_longer_than_dns_keeps_an_address():
    config = apply_environment(gossip.NodeConfig(), variables("workers.yml", "Deployment"))
    assert config.seed_wait > 30


def test_the_health_check_for_swarm_outlasts_the_wait_for_the_pool():
    stack = yaml.safe_load((ROOT / "examples/compose/stack.yml").read_text())
    seconds = int(stack["services"]["web"]["healthcheck"]["start_period"].removesuffix("s"))
    assert seconds > SEED_WAIT_SECONDS + 2 * gossip.NodeConfig().tcp_timeout


def test_the_patches_of_the_kustomization_work_together():
    given = {"GOSSIP_DATA_DIR": variables("gossip.yml", "DaemonSet")["GOSSIP_DATA_DIR"]}
    for file in re.findall(r"- path: (\S+)", (EXAMPLES / "kustomization.yml").read_text()):
        given |= variables(file, "DaemonSet")
    settings = load_settings({}, environment=given)
    assert len(settings.values) == len(given)
    assert not settings.agent.raft_voter
    services = [each.partition("=")[0] for each in settings.agent.http_service_token_file]
    assert services == ["web", "api", "mesh-gateway"]
    assert settings.agent.http_service_kv_read == ["web=config/web/"]


@pytest.mark.sockets(runs=1)
@pytest.mark.parametrize(("response", "code"), [(b"", 1), (b"HTTP/1.0 404 Not Found\r\n\r\n", 0)])
def test_the_health_check_for_swarm_needs_a_response(response, code):
    stack = yaml.safe_load((ROOT / "examples/compose/stack.yml").read_text())
    program = stack["services"]["web"]["healthcheck"]["test"][-1]
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(SECONDS_MAX)
        program = program.replace("8000", str(server.getsockname()[1]))
        with running(sys.executable, "-S", "-c", program) as check:
            with server.accept()[0] as connection:
                connection.recv(1024)
                connection.sendall(response)
            assert check.wait(SECONDS_MAX) == code


@pytest.mark.parametrize(
    ("has_started", "result", "pauses"),
    [(False, "exit-code", True), (True, "exit-code", False), (False, "success", False)],
)
def test_the_unit_always_restarts_and_pauses_only_after_a_failed_start(
    tmp_path, has_started, result, pauses
):
    text = (ROOT / "examples/systemd/gossip.service").read_text()
    unit = dict(re.findall(r"^(\w+)=(.*)", text, re.MULTILINE))
    assert (unit["StartLimitIntervalSec"], unit.get("RestartPreventExitStatus")) == ("0", None)
    environment = {"RUNTIME_DIRECTORY": str(tmp_path), "SERVICE_RESULT": result}
    if has_started:
        subprocess.check_call(["/bin/sh", "-c", unit["ExecStartPost"]], env=environment)
    command = shlex.split(unit["ExecStopPost"].replace("$$", "$").replace("sleep", "echo"))
    assert bool(subprocess.check_output(command, env=environment)) == pauses
