"""The short forms of the reports beside Consul: our agent answers all their requests."""

import pytest

from bench.reports import consul_changes, consul_keys, consul_times
from bench.routes import rows, times
from bench.routes.scene import scene

SETUPS = [*consul_changes.SETUPS, *consul_keys.SETUPS]


@pytest.mark.slow
def test_what_is_measured_beside_consul(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(consul_times, "REQUESTS", 10)
    monkeypatch.setattr(consul_times, "WAITING", 10)
    monkeypatch.setattr(consul_times, "WAVE", 10)
    with consul_times.pool(None, 1, 0) as [agent]:
        consul_times.fill(agent, 3 * consul_times.SERVICES)
        for what, cost in consul_times.COSTS.items():
            assert cost(agent, 0) > 0, what
        assert min(consul_times.wake(agent, 0)) > 0
        assert consul_times.wave(agent) > 0


@pytest.mark.slow
def test_the_agent_answers_each_row_of_the_benchmark_of_routes(monkeypatch):
    monkeypatch.setattr(times, "ROUNDS", 1)
    with scene(times.SMALL, 1 + len(SETUPS), raft=False) as small:
        for name in rows.ROWS:
            assert name.endswith(rows.WITH_RAFT) or times.milliseconds(name, small)[0] > 0, name


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(SETUPS)))
def test_what_is_measured_beside_consul_under_change(number, monkeypatch):
    setup = SETUPS[number]
    monkeypatch.setattr(consul_changes, "MEMORY_CHANGES", 1)
    with consul_times.pool(None, 1, 1 + number) as [agent]:  # own ports, for parallel runs
        setup.fill(agent, 5)
        for what, measure, unit in setup.rows:
            assert measure(agent, 5) > 0 or unit == "MB", what
            assert f"| {what.format(setup.size)} |" in consul_times.PAGE.read_text()
