"""Compiles type annotations into the converters of `gossip._native.values`.

* `codec.py` encodes the values of one annotation, and `signature.py` the arguments of a function.
* `compiler.py` chooses the converter for an annotation, and `annotations.py` takes one apart.
* `standard.py` has the types of the standard library, `records.py` the dataclasses and their like,
  and `models.py` those of pydantic.
* `arms.py` says which arm of a union a tag refers to, and `defaults.py` whether a value has got a
  new default.
"""
