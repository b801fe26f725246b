"""Two versions exchange no values of a function or cache in which they would misread an enum."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app.enums import Enums
from tests.app.pool import on
from tests.app.versions import Deploys

once = gossip.sim.test(seeds=1)
KEYS = range(12)
OLD, INSERTED = "USER ADMIN", "GUEST USER ADMIN"
HEAD = """
import enum, gossip
from dataclasses import dataclass
from typing import Literal
from pydantic import BaseModel
app = gossip.App("site")
Role = enum.IntEnum({name!r}, {members!r})
@dataclass
class Grant: roles: dict[str, list[Role]]
class Session(BaseModel): _role: Role = Role(1)
class Denied(Exception): role: Role
class Lacks(Exception):
    def __init__(self, role: Role): self.role = role
@app.function()
async def other(key: int) -> int: return key
"""
GRANT = """
@app.function()
async def grant(key: int, role: Role) -> str: return role.name
"""


async def two_versions(world, body, members=INSERTED, name="Role", new_body=None):
    deploys = Deploys(world, "")
    old = await deploys.start(HEAD.format(name="Role", members=OLD) + body)
    new = await deploys.start(HEAD.format(name=name, members=members) + (new_body or body))
    return old, new


async def assert_refused(caller, call):
    with pytest.raises(gossip.UnavailableError, match=r"has another value for \w+\.USER"):
        await on(caller, call)


@pytest.mark.parametrize(
    ("options", "signature"),
    [
        ("", "role: Role = None) -> None"),
        ("", "*, role: Role | None = None) -> None"),
        ("", "*roles: Literal[Role.USER]) -> None"),
        ("", "it: Grant = None) -> None"),
        ("", ") -> list[Grant] | None"),
        ("raises=Denied", ") -> None"),
        ("raises=Lacks", ") -> None"),
    ],
)
@once
async def test_calls_are_refused_in_both_directions_wherever_the_enum_is(world, options, signature):
    body = f"@app.function({options})\nasync def use({signature}: events.append('ran')"
    old, new = await two_versions(world, body)
    for caller, callee in (old, new), (new, old):
        await assert_refused(caller, caller.use.at(callee.node.name))
        assert await on(caller, caller.other.at(callee.node.name, 7)) == 7
    assert not old.events
    await on(new, new.use.at(new.node.name))
    assert old.events == ["ran"]


@once
async def test_a_renamed_class_or_parameter_hides_no_conflict(world, caplog):
    old, new = await two_versions(world, GRANT, name="Rank", new_body=GRANT.replace("role", "it"))
    await assert_refused(old, old.grant.at(new.node.name, 1, old.Role.USER))
    assert "exchanges no values of grant with another version" in caplog.text


@pytest.mark.parametrize(
    "members",
    ["USER ADMIN GUEST", "USER", {"MEMBER": 1, "ADMIN": 2}, {"USER": 1, "ADMIN": 9}],
    ids=["appended", "removed", "renamed", "moved to a free value"],
)
@once
async def test_a_change_that_confuses_no_members_refuses_nothing(world, members):
    old, new = await two_versions(world, GRANT, members)
    assert await on(new, new.grant.at(old.node.name, 1, new.Role(1))) == "USER"
    assert await on(old, old.grant.at(new.node.name, 1, old.Role.USER)) == new.Role(1).name


@once
async def test_an_alias_that_moves_to_another_member_refuses_nothing(world):
    deploys = Deploys(world, "")
    versions = ({"USER": 1, "ADMIN": 2, "DEFAULT": value} for value in (1, 2))
    old, new = [
        await deploys.start(HEAD.format(name="Role", members=it) + GRANT) for it in versions
    ]
    assert await on(new, new.grant.at(old.node.name, 1, new.Role.DEFAULT)) == "ADMIN"


@once
async def test_an_enum_that_is_not_sent_refuses_nothing(world):
    body = "@app.function()\nasync def use(it: Session) -> int: return 1"
    old, new = await two_versions(world, body)
    assert await on(old, old.use.at(new.node.name, old.Session())) == 1


@once
async def test_two_enums_of_one_name_are_not_confused(world):
    body = """
Other = enum.Enum("Role", "ADMIN USER")
@app.function()
async def use(role: Role, other: Other) -> str: return role.name + other.name
"""
    old, new = await two_versions(world, body, "USER ADMIN GUEST")
    call = old.use.at(new.node.name, old.Role.USER, old.Other.USER)
    assert await on(old, call) == "USERUSER"


@pytest.mark.parametrize("option", ["", "serial=True", "failover=True", "exclusive=False"])
@once
async def test_no_route_of_a_call_by_key_misreads_a_member(world, option):
    _, new = await two_versions(world, GRANT.replace("()", f"({option})"))
    calls = [on(new, new.grant.at_owner(key, new.Role.USER)) for key in KEYS]
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert {it if type(it) is str else type(it) for it in outcomes} == {
        "USER",
        gossip.UnavailableError,
    }


@once
async def test_a_member_does_not_pass_on_a_call_of_another_version(world):
    body = GRANT.replace("()", "(failover=True)")
    deploys = Deploys(world, "")
    await deploys.start(HEAD.format(name="Role", members=OLD) + body, 2)
    caller = await deploys.start(HEAD.format(name="Role", members=INSERTED) + body)
    world.block([caller.host], [deploys.workers[0].host])
    await asyncio.sleep(3)
    calls = [on(caller, caller.grant.at_owner(key, caller.Role.USER)) for key in KEYS]
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert {it for it in outcomes if type(it) is str} == {"USER"}


@pytest.mark.parametrize("first", [0, 1])
@once
async def test_a_function_that_is_declared_late_is_compared_too(world, first):
    async def declare(worker):
        exec(GRANT, vars(worker))
        await asyncio.sleep(2)

    old, new = workers = await two_versions(world, "")
    for worker in workers[first], workers[1 - first]:
        await on(worker, declare(worker))
    await assert_refused(old, old.grant.at(new.node.name, 1, old.Role.USER))
    await assert_refused(new, new.grant.at(old.node.name, 1, new.Role.USER))


@pytest.mark.parametrize(
    "body",
    [
        "async def load(key: int, role: Role = None) -> str: return role.name\n"
        "def get(key): return load.get(key, Role.USER)",
        "async def load(key: int) -> Role: return Role.USER\n"
        "async def get(key): return (await load.get(key)).name",
    ],
    ids=["key", "value"],
)
@once
async def test_a_cache_loads_a_value_itself_instead_of_asking_another_version(world, body):
    for worker in await two_versions(world, f"@app.cache(ttl=60, at_owner=True)\n{body}"):
        assert {await on(worker, worker.get(key)) for key in KEYS} == {"USER"}


@once
async def test_a_drop_from_another_version_reaches_the_member_that_it_means(world):
    body = "@app.cache(ttl=60)\nasync def load(role: Role) -> int: return len(events)"
    old, new = await two_versions(world, body)
    assert await on(old, old.load.get(old.Role.USER)) == 0
    old.events.append("changed")
    assert await on(old, old.load.get(old.Role.USER)) == 0
    await on(new, new.load.drop(new.Role.USER))
    assert await on(old, old.load.get(old.Role.USER)) == 1


@once
async def test_a_damaged_announcement_is_discarded(world, monkeypatch, caplog):
    def on_open(self, peer, status):
        self._announce.send(peer, "grant", b"\x91\x82\xa5names\x91\xa11\xa6schema\x90")

    monkeypatch.setattr(Enums, "on_open", on_open)
    old, new = await two_versions(world, GRANT, OLD)
    assert await on(old, old.grant.at(new.node.name, 1, old.Role.USER)) == "USER"
    assert "discards a message of w0: the enums of a declaration are damaged" in caplog.text
