"""The small forms of `bench/reports/fleet_costs.py`."""

import os
import subprocess
import sys

import pytest

from bench.reports import fleet_costs
from tests.support.manual import ROOT


def test_no_service_pays_for_the_topics_of_another(monkeypatch):
    monkeypatch.setattr("gossip._link.limits.CONNECTIONS_MAX", 8)
    figures = fleet_costs.simulated(36)
    assert figures["new workers of the app that start"] == 3
    assert figures["connections of a worker without topic and app"] == 0
    assert figures["listeners that a message misses"] == 0
    assert figures["ms for a new room beside a busy worker"] < 100


def test_a_start_exchanges_the_member_list_with_few_addresses_of_a_seed():
    figures = fleet_costs.seeds(24)
    assert figures["members that the new node knows"] == 24
    assert 0 < figures["exchanges of the member list"] <= 10


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
def test_a_worker_accepts_a_burst_of_300_dials():
    command = sys.executable, "-m", "bench.reports.fleet_costs", "burst", "300"
    path = f"{os.environ['PYTHONPATH']}:{ROOT}"  # the tested package first, then `bench`
    output = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": path}, text=True)
    figures = dict(line.split(": ") for line in output.splitlines())
    assert int(figures["connections"]) == 300
    assert int(figures["descriptors below 1,024"]) < 50
