"""Without a store, a call fails instead of confirming a value that a move would lose."""

import asyncio
from datetime import UTC, datetime
from decimal import Decimal
from functools import partial
from typing import Any

import pytest

import gossip
from gossip._app import limits
from gossip._app.entries.move_checks import MoveChecks
from tests.app.pool import Pool, on, story_test

VALUES = {
    "time": datetime(2027, 1, 1, tzinfo=UTC),
    "decimal": Decimal(1),
    "set": {1},
    "text": "fine",
    "page": "x" * 100_000,
}


def profiles(app, worker, *, has_tasks=False):
    users = gossip.Entries[str, dict[str, Any]]()

    @app.function(handover=users, serial=True)
    async def put(user: str | int, field: str, seconds: float = 0) -> None:
        await asyncio.sleep(seconds)
        users.setdefault(str(user), {})[field] = VALUES[field]

    @app.function(handover=users, serial=True)
    def put_in_a_thread(user: str, field: str) -> None:
        users[user][field] = VALUES[field]

    @app.function(handover=users, serial=False)
    async def borrow(user: str, field: str, seconds: float) -> None:
        users[user][field] = VALUES[field]
        await asyncio.sleep(seconds)
        del users[user][field]

    @app.function(handover=users, serial=False)
    async def fields(user: str) -> list[str]:
        return sorted(users[user])

    async def watch(user):
        await asyncio.Event().wait()

    if has_tasks:
        app.task(keys=users)(watch)
    vars(worker).update(locals())


async def with_a_user(world, user="ada", **options):
    [worker] = await Pool(world, partial(profiles, **options)).add()
    await on(worker, worker.put.at_owner(user, "text"))
    return worker


@pytest.mark.parametrize("name", ["put", "put_in_a_thread"])
@pytest.mark.parametrize("field", ["time", "decimal", "set"])
@story_test()
async def test_the_call_that_adds_such_a_value_fails_and_says_what_to_write(world, field, name):
    worker = await with_a_user(world)
    for _ in range(200):
        await on(worker, worker.fields.at_owner("ada"))
    with pytest.raises(gossip.RemoteError, match=r"'ada' would be lost .*Declare that value's"):
        await on(worker, getattr(worker, name).at_owner("ada", field))


@story_test()
async def test_an_entry_under_another_form_of_its_key_is_checked_too(world):
    worker = await with_a_user(world, 7)
    with pytest.raises(gossip.RemoteError, match="'7' would be lost"):
        await on(worker, worker.put.at_owner(7, "time"))


@story_test()
async def test_a_call_fails_although_others_wait_for_their_turn(world):
    worker = await with_a_user(world)
    calls = [on(worker, worker.put.at_owner("ada", field, 0.1)) for field in ("time", "text")]
    first, _ = await asyncio.gather(*calls, return_exceptions=True)
    assert isinstance(first, gossip.RemoteError)


@story_test()
async def test_a_value_that_a_running_call_removes_again_fails_nobody(world):
    worker = await with_a_user(world)
    borrower = on(worker, worker.borrow.at_owner("ada", "time", 1))
    await asyncio.sleep(0.5)
    assert await on(worker, worker.fields.at_owner("ada")) == ["text", "time"]
    await borrower


@story_test()
async def test_beside_a_task_the_call_only_warns(world, caplog):
    worker = await with_a_user(world, has_tasks=True)
    await asyncio.sleep(1)
    await on(worker, worker.put.at_owner("ada", "time"))
    assert "cannot hand over the entry 'ada'" in caplog.text


@story_test()
async def test_an_entry_that_has_grown_too_large_only_warns(world, caplog, monkeypatch):
    monkeypatch.setattr(limits, "ENTRY_BYTES_MAX", 50_000)
    worker = await with_a_user(world)
    monkeypatch.setattr(limits, "VALUE_BYTES_MAX", 20_000)
    await on(worker, worker.put.at_owner("ada", "page"))
    assert "cannot hand over the entry 'ada'" in caplog.text


@story_test()
async def test_after_a_burst_only_samples_are_encoded_and_they_fail_no_reader(
    world, caplog, monkeypatch
):
    monkeypatch.setattr(limits, "CHECK_BURST_BYTES", 150_000)
    monkeypatch.setattr(limits, "CHECK_BYTES_PER_CALL", 5_000)
    encoded = []
    create = MoveChecks.__init__

    def count_encodings(self, *arguments):
        create(self, *arguments)
        encode = self._encode
        self._encode = lambda *it: encoded.append(1) or encode(*it)

    monkeypatch.setattr(MoveChecks, "__init__", count_encodings)
    worker = await with_a_user(world)
    for _ in range(45):
        await on(worker, worker.put.at_owner("ada", "page"))
    assert len(encoded) == 4
    await on(worker, worker.put.at_owner("ada", "time"))
    for _ in range(25):
        await on(worker, worker.fields.at_owner("ada"))
    assert "cannot hand over the entry 'ada'" in caplog.text
