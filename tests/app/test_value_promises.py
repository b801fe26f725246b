"""A value arrives equal and with all its types, for annotations and values that are drawn."""

from random import Random

import pytest

import gossip
import gossip.sim
from gossip._app.values.codec import Codec
from tests.app.drawn_values import Shapes, exactly
from tests.app.pool import SEEDS, Pool, on
from tests.support.fuzz import mutated

SHAPES = 150 * min(SEEDS, 8)

pytestmark = pytest.mark.slow


def test_a_value_arrives_unchanged_and_without_a_warning(caplog):
    for seed in range(SHAPES):
        shape = Shapes(seed).any()
        codec = Codec(shape.annotation, f"shape {seed}")
        for _ in range(5):
            value = shape.draw()
            assert exactly(codec.decode(codec.encode(value))) == exactly(value), seed
    assert not caplog.text


def test_a_value_of_another_type_is_unchanged_or_refused_or_reported(caplog):
    """Numbers are the exception: they take the annotated type if they stay equal."""
    accepted, others = 0, [Shapes(-seed).any(1) for seed in range(200)]
    for seed in range(SHAPES):
        shapes = Shapes(seed)
        annotation = shapes.any(2).annotation
        for value in [each.draw() for each in shapes.chance.sample(others, 10)]:
            caplog.clear()
            codec = Codec(annotation, "it")
            try:
                copy = codec.decode(codec.encode(value))
            except gossip.WrongTypeError:
                continue
            accepted += 1
            assert caplog.text or (copy == value and (type(copy) in (type(value), int, float))), (
                seed
            )
    assert accepted > SHAPES / 4


def test_a_value_passes_between_a_type_and_a_union_that_adds_an_arm():
    for seed in range(SHAPES):
        shapes = Shapes(seed)
        shape = shapes.chance.choice(
            [shapes.sequence, shapes.mapping, shapes.record, shapes.model]
        )(1)
        narrow = Codec(shape.annotation, "it")
        wide = Codec(shapes.union_of([shape, shapes.leaf(), shapes.sets(0)]).annotation, "it")
        value = shape.draw()
        assert exactly(wide.decode(narrow.encode(value))) == exactly(value), seed
        assert exactly(narrow.decode(wide.encode(value))) == exactly(value), seed


@gossip.sim.test(seeds=min(SEEDS, 4))
async def test_arguments_results_and_entries_arrive_unchanged(world):
    shapes = [Shapes(f"{world.seed}/{number}").any() for number in range(30)]

    def declare(app, worker):
        dicts = [gossip.Entries[int, annotation]() for annotation, _ in shapes]
        worker.functions, worker.dicts = [], [each.local for each in dicts]
        for number, (annotation, _) in enumerate(shapes):

            async def keep(key: int, value: annotation, *, number: int) -> annotation:
                dicts[number][key] = value
                return value

            keep.__name__ = f"keep{number}"
            worker.functions.append(app.function(handover=dicts[number])(keep))

    pool = Pool(world, declare)
    a, b = await pool.add(2)
    sent = [{key: shape.draw() for key in range(4)} for shape in shapes]
    for number, values in enumerate(sent):
        for key, value in values.items():
            result = await on(a, a.functions[number].at_owner(key, value, number=number))
            assert exactly(result) == exactly(value)
    [successor] = await pool.add()
    await pool.stop(a, b)
    assert exactly(successor.dicts) == exactly(sent)


def test_mutated_data_is_decoded_or_refused():
    chance, refused = Random(1), 0
    for seed in range(SHAPES):
        shape = Shapes(seed).any()
        codec = Codec(shape.annotation, "it", private=True)
        samples = [codec.encode(shape.draw()) for _ in range(3)]
        for _ in range(200):
            try:
                codec.decode(mutated(chance, samples))
            except gossip.WrongTypeError:
                refused += 1
    assert 100 * SHAPES < refused < 200 * SHAPES
