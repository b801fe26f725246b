"""A model with the fields that most programs have."""

from __future__ import annotations

import enum
from datetime import UTC, datetime, timedelta
from random import Random
from typing import Literal
from uuid import UUID

import pydantic

START = datetime(2030, 1, 2, tzinfo=UTC)


class State(enum.Enum):
    SENT = "sent"
    READ = "read"


class Message(pydantic.BaseModel):
    id: UUID
    at: datetime
    role: Literal["system", "user", "assistant"]
    state: State
    text: str


JSON = pydantic.TypeAdapter(list[Message])


def messages(count: int) -> list[Message]:
    """The same in each run. Each message takes 200 bytes as JSON."""
    chance = Random(0)
    return [
        Message(
            id=UUID(int=chance.getrandbits(128)),
            at=START + timedelta(days=chance.random()),
            role="user",
            state=State.READ,
            text=chance.randbytes(40).hex(),
        )
        for _ in range(count)
    ]
