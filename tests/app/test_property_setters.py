"""A dataclass's setters run again in the receiver, and must not change what was sent."""

import itertools
import math
from dataclasses import dataclass

import pytest

import gossip
import gossip.sim
from gossip._app.values.codec import Codec
from tests.app.pool import on
from tests.app.versions import Deploys, shop, with_and_without_store


def with_setter(annotation, setter, getter=lambda it: it):
    @dataclass
    class Item:
        count: int
        it: annotation

    def set_it(self, value):
        self._it = setter(self, value)

    Item.it = property(lambda self: getter(self._it), set_it)
    return Item


def copy_of(value, private):
    codec = Codec(type(value), "the item", private=private)
    return codec.decode(codec.encode(value))


def append_in_place(item, value):
    value.append(0)
    return value


in_calls_and_entries = pytest.mark.parametrize("private", [False, True], ids=["call", "entry"])


@in_calls_and_entries
@pytest.mark.parametrize(
    ("annotation", "setter", "value"),
    [(int, lambda _, euros: euros * 100, 1), (list[int], append_in_place, [1])],
)
def test_a_setter_that_changes_the_value_again_is_refused(annotation, setter, value, private):
    with pytest.raises(gossip.WrongTypeError, match=r"a setter changes Item\.it"):
        copy_of(with_setter(annotation, setter)(0, value), private)


def test_a_setter_that_changes_a_restored_field_is_refused():
    def count(item, value):
        item.count += 1
        return value

    kind = with_setter(int, count)
    kind.__init__ = lambda self, count, it: vars(self).update(count=count, _it=0)
    item = kind(0, 0)
    item.it = 5
    with pytest.raises(gossip.WrongTypeError, match=r"a setter changes Item\.count"):
        copy_of(item, True)


@in_calls_and_entries
@pytest.mark.parametrize(
    ("annotation", "setter", "getter", "value"),
    [
        (str, lambda _, text: text.lower(), str, "Alice"),
        (int, lambda _, euros: euros * 100, lambda cents: cents // 100, 3),
        (float, lambda _, number: number + 0, float, float("nan")),
        (set[int], lambda _, items: {*reversed([*items])}, set, {0, 8}),
    ],
    ids=["idempotent", "undone by the getter", "nan", "another order"],
)
def test_a_setter_that_leaves_the_value_equal_passes(annotation, setter, getter, value, private):
    kind = with_setter(annotation, setter, getter)
    item = kind(0, value)
    assert copy_of(item, private) == item or value != value
    # Now the receiver must restore the field, by its setter.
    kind.__init__ = lambda self, count, it: vars(self).update(count=count, _it=annotation())
    assert copy_of(item, private) == item or value != value


@in_calls_and_entries
def test_a_computed_field_may_have_another_value_when_it_arrives(private):
    days = itertools.count()
    item = with_setter(int, None)
    item.it = property(lambda _: next(days), lambda *_: None)
    assert copy_of(item(3, 0), private).count == 3


def test_a_setter_may_round_a_float():
    kind = with_setter(float, lambda _, degrees: math.radians(degrees), math.degrees)
    for number in range(100):
        item = kind(0, 0.0)
        item._it = number / 7
        assert copy_of(item, True).it == pytest.approx(item.it)


PRICE = """from dataclasses import dataclass
@dataclass
class Price:
    cents: int
"""
SETTER = (
    "Price.cents = property(lambda it: it._cents, lambda it, n: setattr(it, '_cents', n * 100))"
)


@with_and_without_store
@gossip.sim.test(seeds=1)
async def test_such_an_entry_is_kept_until_the_class_is_corrected(world, store):
    parts = {"entry": "Price", "new": "Price(1)", "put": "pass", "get": "[cart.cents]"}
    deploys = Deploys(world, store)
    worker = await deploys.start(shop(types=PRICE + SETTER, **parts))
    await on(worker, worker.write(1, 0))
    worker = await deploys.roll(shop(types=PRICE + SETTER, **parts))
    with pytest.raises(gossip.UnavailableError, match=r"a setter changes Price\.cents"):
        await on(worker, worker.read(1))
    worker = await deploys.roll(shop(types=PRICE, **parts))
    assert await on(worker, worker.read(1)) == [100]
