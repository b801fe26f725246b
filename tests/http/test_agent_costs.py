"""The short form of `bench/reports/agent_costs.py`."""

import pytest

from bench.reports import agent_costs


@pytest.mark.slow
def test_each_workload_is_measured_at_both_sizes() -> None:
    _, _, *rows = agent_costs.table(share=0.01).splitlines()
    cells = [row.split(" | ") for row in rows]
    assert sum(title != "| " for title, *_ in cells) == len(agent_costs.SIZES)
    assert all(small[0].isdigit() and large[0].isdigit() for *_, small, large in cells)
