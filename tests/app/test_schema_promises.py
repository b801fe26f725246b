"""Through random changes of a program, each read gets the last confirmed value, or an error.

Fields, members of an enum and functions are added, removed and renamed, in deploys, canaries and
rollbacks. A change says what its author means: a renamed field is still the same field.
"""

import asyncio
import itertools
import random
from contextlib import suppress
from typing import NamedTuple

import pytest

import gossip
from gossip._app.entries.schemas import Schemas
from tests.app.counters import URL
from tests.app.pool import assert_caught, on, story_test
from tests.app.versions import Deploys, with_and_without_store

USERS = range(6)
HEAD = """
import enum, gossip
from pydantic import AliasChoices, BaseModel, Field
app = gossip.App("shop")
Role = enum.Enum("Role", {roles!r})
class Account(BaseModel):
    role: Role | None = None
    {fields}
accounts = gossip.Entries[int, Account]()
async def use(user, role, values):
    account = accounts.setdefault(user, Account())
    seen = account.role and account.role.name, [getattr(account, it) for it in {names}]
    if role:
        account.role = Role[role]
        vars(account).update(zip({names}, values))
    return seen
"""
FUNCTION = """
@app.function(handover=accounts, serial=True)
async def {0}(user: int, role: str, values: dict[int, int]) -> tuple[str | None, dict[int, int]]:
    role, seen = await use(user, role, [values.get(it, 0) for it in {1}])
    return role, dict(zip({1}, seen))
call = {0}
"""


class Version(NamedTuple):
    """`fields` has the names of each field by its identity: its own, and then its aliases."""

    fields: dict
    roles: tuple
    functions: tuple

    def source(self):
        fields = "; ".join(
            f"{names[0]}: int = Field(0, validation_alias=AliasChoices(*{names}))"
            for names in self.fields.values()
        )
        names = [each[0] for each in self.fields.values()]
        head = HEAD.format(roles=self.roles, fields=fields, names=names)
        return head + "".join(FUNCTION.format(it, [*self.fields]) for it in self.functions)

    def changed(self, number):
        fields, roles, functions = dict(self.fields), [*self.roles], [*self.functions]
        names = fields[field := random.choice([*fields])]
        match random.randrange(10):
            case 0:
                fields[number] = (f"f{number}",)
            case 1 if len(fields) > 1:
                del fields[field]
            case 2:
                fields[field] = (f"f{number}",)
            case 3:
                fields[field] = (*names, f"f{number}")
            case 4:
                fields[field] = random.choice([names[::-1], names[:1]])
            case 5:
                roles.insert(random.choice([0, len(roles)]), f"R{number}")
            case 6 if len(roles) > 1:
                del roles[random.choice([0, -1])]
            case 7:
                functions.append(f"use{number}")
            case 8:
                functions = functions[1:] or [f"use{number}"]
            case 9:
                roles[-1] = f"R{number}"
        return Version(fields, tuple(roles), tuple(functions))


async def change_at_random(world, store):
    deploys, numbers = Deploys(world, store), itertools.count(1)
    history = [Version({0: ("f0",)}, ("GUEST", "USER"), ("use0",))]
    roles, values, given_up, running = {}, {user: {} for user in USERS}, set(), {}

    async def start(version):
        running[worker := await deploys.start(version.source())] = version
        # A plain removal, also by a rollback, gives a field up.
        given_up.update({it for each in running.values() for it in each.fields} - {*version.fields})
        return worker

    async def stop(worker):
        await deploys.stop(worker)
        gone = running.pop(worker)
        given_up.update(
            it for it in gone.fields for kept in running.values() if it not in kept.fields
        )

    async def use(worker):
        version = running[worker]
        common = [it for it in version.fields if all(it in v.fields for v in running.values())]
        known = [it for it in version.roles if all(it in v.roles for v in running.values())]
        for user in USERS:
            role = random.choice(known) if known and random.random() < 0.5 else ""
            new = {it: next(numbers) for it in common}
            with suppress(gossip.UnavailableError):
                seen = await on(worker, worker.call.at_owner(user, role, new))
                assert seen[0] == roles.get(user), f"wrong answer: the role of {user} is {seen[0]}"
                for field in {*common} - given_up:
                    expected = values[user].get(field, 0)
                    assert seen[1][field] == expected, f"wrong answer: field {field} of {user}"
                if role:
                    roles[user], values[user] = role, new

    for _ in range(2):
        await use(await start(history[0]))
    for _ in range(12):
        is_rollback = len(history) > 1 and random.random() < 0.25
        version = (
            random.choice(history[-3:-1]) if is_rollback else history[-1].changed(next(numbers))
        )
        old = [*running]
        try:
            first = await start(version)
        except gossip.StateError:
            await use(old[0])
            continue
        await use(first)
        if random.random() < 0.25:  # a canary
            await stop(first)
        else:
            await stop(old[0])
            await start(version)
            await stop(old[1])
            history.append(version)
        await asyncio.sleep(1)
        await use(random.choice([*running]))


@pytest.mark.slow
@with_and_without_store
@story_test(seeds=3)
async def test_each_read_gets_the_last_confirmed_value_or_an_error(world, store):
    await change_at_random(world, store)


@pytest.mark.parametrize("store", ["", URL], ids=["memory", "store"])
def test_planted_without_the_schema_a_read_is_wrong(store):
    async def accept(self):
        pass

    assert_caught(
        lambda setattr: setattr(Schemas, "check", accept),
        lambda world: change_at_random(world, store),
        "wrong answer",
    )
