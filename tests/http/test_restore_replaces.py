"""A restore leaves exactly what the snapshot has: what was added or changed since then is gone."""

from __future__ import annotations

import pytest

from tests.support.signing_agents import (
    ALLOW,
    DENY,
    MATCH,
    SERVICE,
    agent,
    authorized,
    listed,
    rule,
    secret,
)


@pytest.mark.parametrize("signed", [False, True], ids=["records", "signed"])
@pytest.mark.parametrize("saved", [[], ["evil"], ["evil", "old"]], ids=len)
async def test_a_restore_removes_and_reverts_later_intentions(tmp_path, signed, saved):
    keyed = {"service_key_file": secret(tmp_path, "key", SERVICE)} if signed else {}
    async with agent("a", **keyed) as a:
        for source in saved:
            await a.ask(rule(source), DENY)
        snapshot = (await a.ask("snapshot")).body
        await a.ask(rule("intruder"), ALLOW)
        if "old" in saved:
            await a.ask(rule("old"), ALLOW)
        assert await authorized(a, "intruder")
        assert (await a.ask("snapshot", snapshot)).status == 200
        assert sorted(listed(await a.ask(MATCH))) == [("deny", source) for source in saved]
        assert not await authorized(a, "intruder")


async def test_a_restore_removes_later_nodes_and_services_without_an_agent():
    def instance(node, service):
        return {"Node": node, "Address": "10.0.0.9", "Service": {"Service": service, "Port": 1}}

    async with agent("a") as a:
        await a.ask("catalog/register", instance("old", "db"))
        snapshot = (await a.ask("snapshot")).body
        for later in instance("old", "cache"), instance("new", "db"):
            assert (await a.ask("catalog/register", later)).status == 200
        assert (await a.ask("snapshot", snapshot)).status == 200
        assert [each["Node"] for each in (await a.ask("catalog/service/db")).json] == ["old"]
        assert (await a.ask("catalog/service/cache")).json == []
        assert (await a.ask("catalog/node/new")).json is None
