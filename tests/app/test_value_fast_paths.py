"""The native fast paths give the bytes, results, warnings and errors of the Python converters."""

import dataclasses
import sys
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from random import Random
from typing import Literal
from uuid import UUID
from zoneinfo import ZoneInfo

import pydantic
import pytest

from gossip._app.values import models, standard
from gossip._app.values.codec import Codec
from gossip._app.values.compiler import converter_for
from gossip._native.values import pack
from tests.app.drawn_values import exactly
from tests.app.ordinary_values import DRAWS, PARSED, SCALARS, Access, Color, Level, State
from tests.app.pool import SEEDS
from tests.support.fuzz import mutated


def python_converter(annotation):
    with pytest.MonkeyPatch.context() as patch:
        for module in standard, models:
            for name in [name for name in vars(module) if name.startswith("Fast")]:
                patch.setattr(module, name, lambda general, *_: general)
        return converter_for(annotation, private=True)


def placements(annotation):
    """Annotations that contain this one, each with a function that puts a value there."""
    record = dataclasses.make_dataclass("Record", [("it", annotation | None)])
    config = {"use_enum_values": True}
    model = pydantic.create_model("Model", it=(annotation, ...), __config__=config)
    return [
        (annotation, lambda value: value),
        (record, record),
        (model, lambda value: model.model_construct(it=value)),
        (list[annotation | list[int]], lambda value: [value]),
    ]


def outcome(convert, argument):
    losses = []
    try:
        result = convert(argument, losses.extend)
    except Exception as error:
        return None, (type(error), str(error))
    return result, (exactly(result), getattr(result, "is_safe", None), losses)


@pytest.mark.parametrize(("annotation", "draw"), DRAWS, ids=[str(each) for each, _ in DRAWS])
def test_a_fast_path_changes_no_outcome(annotation, draw):
    chance = Random(str(annotation))
    for outer, place in placements(annotation):
        fast, python = converter_for(outer, private=True), python_converter(outer)
        encoded = set()
        for _ in range(300 + 20 * SEEDS):
            value = place((draw if chance.random() < 0.8 else chance.choice(DRAWS[:7])[1])(chance))
            data, expected = outcome(python.encode, value)
            assert outcome(fast.encode, value)[1] == expected, value
            encoded.add(data)
        samples = sorted(encoded - {None})
        assert samples
        for data in *samples, *map(pack, SCALARS), *(mutated(chance, samples) for _ in samples * 2):
            assert outcome(fast.decode, data)[1] == outcome(python.decode, data)[1], data


def test_a_uuid_with_a_changed_or_missing_character_is_read_as_python_reads_it():
    fast, python = converter_for(UUID), python_converter(UUID)
    whole = pack("01234567-89ab-cdef-0123-456789abcdef")
    for at in range(len(whole)):
        changed = [whole[:at] + bytes([each]) + whole[at + 1 :] for each in b"\0 +-/0:A_`g{\xff"]
        for data in whole[:at], *changed:
            assert outcome(fast.decode, data)[1] == outcome(python.decode, data)[1], data


def python_calls(converter, value):
    calls = []
    sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_code.co_name))
    try:
        copy = converter.decode(converter.encode(value))
    finally:
        sys.setprofile(None)
    assert copy == value
    return calls


@pytest.mark.parametrize(
    ("annotation", "value"),
    [
        (UUID, UUID(int=7 << 100)),
        (date, date(2030, 1, 2)),
        (timedelta, timedelta(seconds=-1.5)),
        (Decimal, Decimal("9.50")),
        (pydantic.AwareDatetime, PARSED),
        (pydantic.AwareDatetime, datetime(2030, 1, 2, tzinfo=UTC)),
        (pydantic.AwareDatetime, datetime(2030, 1, 2, tzinfo=ZoneInfo("Europe/Berlin"))),
        (Literal["a", "b", 3], "b"),
        (Literal[State.READ], State.READ),
        *((type(it), it) for it in (State.SEEN, Level.LOW, Color.RED, Access.READ | Access.RUN)),
    ],
    ids=str,
)
def test_a_usual_value_runs_no_python_code(annotation, value):
    for outer, place in placements(annotation)[:3]:
        assert python_calls(python_converter(outer), place(value))
        assert not python_calls(converter_for(outer, private=True), place(value))


def test_a_model_that_holds_the_value_of_a_member_runs_no_python_code():
    model, _ = placements(State)[2]
    assert not python_calls(converter_for(model), model(it=State.READ))


def test_a_literal_may_be_a_member_without_a_hash():
    class Mode(Enum):
        FAST = 1
        __hash__ = None

    codec = Codec(Literal[Mode.FAST], "the mode")
    assert codec.decode(codec.encode(Mode.FAST)) is Mode.FAST
