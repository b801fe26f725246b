"""`gossip doctor` in a pool whose agents differ in their datacenter."""

import pytest

from gossip.catalog.mesh_policy import policies
from tests.support.signing_agents import agent
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)


@pytest.mark.parametrize(
    ("other", "has_tls", "warns"), [("dc1", True, True), ("dc1", False, False), ("EU", True, False)]
)
async def test_the_doctor_names_both_datacenters_if_the_pool_has_mutual_tls(other, has_tls, warns):
    async with agent("a", datacenter="eu") as a, agent("b", a, datacenter=other):
        await a.context.catalog.register("db", port=1, native=has_tls)
        await until(lambda: len(policies(a.node)) == 2)
        findings = (await a.ask("gossip/doctor")).json["findings"]
    found = [each for each in findings if each["code"] == "dc-mixed"]
    assert [each["level"] for each in found] == ["WARN"] * warns
    assert all("b has dc1, a has eu" in each["text"] for each in found)
