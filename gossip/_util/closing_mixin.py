"""Mixins for objects that `async with` starts and closes."""

from __future__ import annotations

from abc import ABC, abstractmethod
from typing import Self


class Closing(ABC):
    """Mixin: leaving an `async with` block calls `close()`, also after an exception."""

    @abstractmethod
    async def close(self) -> None: ...

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class Starting(Closing):
    """Mixin: entering the block also calls `start()`."""

    @abstractmethod
    async def start(self) -> Self: ...

    async def __aenter__(self) -> Self:
        return await self.start()
