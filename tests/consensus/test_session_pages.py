"""The client reads sessions in pages. engine/backup_test.go tests the engine's side."""

from gossip.consensus.kv import KV

SESSIONS = [{"id": id, "member": "a", "life": 0, "created": 1} for id in "abcde"]
KEYS = [{"key": key} for key in "xyz"]


class Engine:
    """Its pages have two sessions and two keys, and each has a later index."""

    index = 0

    async def call(self, op, given):
        self.index += 1
        after = given.get("key", "")
        rest = [each for each in SESSIONS if each["id"] > given["sessions_after"] and not after]
        has_keys = op == "backup" and len(rest) <= 2
        rows = [each for each in KEYS if each["key"] > after and has_keys]
        more = len(rest) > 2 or len(rows) > 2
        assert self.index < 10
        return {"sessions": rest[:2], "rows": rows[:2], "more": more, "index": self.index}

    async def watch(self, op, wait, **given):
        return await self.call(op, given)


async def test_a_list_has_the_sessions_of_all_pages_and_the_index_of_the_first():
    sessions, index = await KV(Engine(), None, "a").sessions()
    assert ([each.id for each in sessions], index) == ([*"abcde"], 1)


async def test_a_backup_has_each_session_and_each_key_once():
    pages = [page async for page in KV(Engine(), None, "a").backup()]
    assert [each for page in pages for each in page["sessions"]] == SESSIONS
    assert [each for page in pages for each in page["rows"]] == KEYS
