"""A program that passes drawn values between the codec of 0.4.0 and today's, in both directions.

It prints how many values 0.4.0 exchanges correctly with itself, and fails if one of those does not
pass. It is a program because it would block the loop that the tests share.
"""

import importlib.util
import logging
import sys

from gossip._app import limits
from gossip._app.values.annotations import Late
from gossip._app.values.codec import Codec
from tests.app.drawn_values import Shapes, exactly
from tests.interop.lab.releases import COMMITS, RELEASED


def released_module(name):
    """The codec of 0.4.0 is pure Python, and needs only one more limit than today's package has."""
    limits.TUPLE_DEPTH_MAX = 16
    path = RELEASED / COMMITS["0.4.0"] / f"gossip/_app/{name}.py"
    spec = importlib.util.spec_from_file_location(f"gossip._app.{name}", path)
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def passes(sender, receiver, value):
    try:
        return exactly(receiver.decode(sender.encode(value))) == exactly(value)
    except ValueError:
        return False


def main(shapes):
    released_module("converters")
    released, exchanged = released_module("codec"), 0
    for seed in range(shapes):
        annotation, draw = Shapes(seed).any(1 + seed % 3)
        # The second pair is a `handover` dict whose annotation 0.4.0 did not find.
        for then, now in (annotation, annotation), (object, Late(annotation)):
            try:
                old = released.Codec(then, "it")
            except ValueError:
                continue
            new = Codec(now, "it", private=True)
            for value in [draw() for _ in range(5)]:
                if passes(old, old, value):
                    exchanged += 1
                    assert passes(old, new, value), (seed, now, value)
                    assert passes(new, old, value), (seed, now, value)
    print(exchanged)


if __name__ == "__main__":
    logging.disable()
    main(int(sys.argv[1]))
