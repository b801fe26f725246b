"""A client that learns only from blocking queries, and trusts an index that has not changed."""

from contextlib import suppress

import aiohttp

from tests.support.waiting import until


class Watcher:
    """reply: the last response with a new index, or None before the first."""

    def __init__(self, pool, read):
        self._pool = pool
        self._read = read
        self.reply = None
        self._passing = []  # the passing instances in each response since the last `flickers`

    async def run(self):
        while True:
            index = self.reply.index if self.reply else 0
            reply = await until(lambda index=index: self._poll(index), None, every=0.2)
            if reply.index != index:
                self.reply = reply
                if self._read.path.startswith("health/service/"):
                    self._passing.append(_passing_instances(reply.body))

    async def _poll(self, index):
        """Returns None after an error, such as a restart causes."""
        with suppress(aiohttp.ClientError):
            reply = await self._pool.get(self._read, f"wait=10m&index={index}", seconds=None)
            return reply if reply.status in (200, 404) and reply.index else None

    def flickers(self):
        """Describes the instances whose health has changed and changed back since the last call."""
        seen = self._passing
        self._passing = seen[-1:]
        texts = []
        for between in seen[1:-1]:
            texts += [f"{each} briefly did not pass" for each in (seen[0] & seen[-1]) - between]
            texts += [f"{each} briefly passed" for each in between - seen[0] - seen[-1]]
        return "; ".join(texts)


def _passing_instances(entries):
    return {
        f"{entry['Service']['ID']} at {entry['Node']['Node']}"
        for entry in entries
        if all(check["Status"] == "passing" for check in entry["Checks"])
    }
