"""Reads from a server as the web page does, without a browser."""

from urllib.parse import urlencode

from .http_client import ask
from .waiting import until


class Page:
    def __init__(self, served):
        self.address, self.since = served.address, ""

    async def ask(self, *reports):
        """reports: each `NAME:VERSION:ARGUMENT`."""
        query = urlencode({"since": self.since, "read": reports}, doseq=True)
        message = (await ask(self.address, f"gossip/page?{query}")).json
        self.since = message["version"]
        return message

    async def changes(self, table):
        """The tables of the next response in which this one has rows."""

        async def changed():
            tables = (await self.ask())["tables"]
            return tables.get(table) and tables

        return await until(changed, every=0.02)

    async def value(self, name, argument="", such=lambda value: True):
        """The first value of a report that is `such`."""

        async def found():
            [report] = (await self.ask(f"{name}::{argument}"))["reports"]
            assert "error" not in report, report
            return "value" in report and such(report["value"]) and report

        return (await until(found, every=0.02))["value"]
