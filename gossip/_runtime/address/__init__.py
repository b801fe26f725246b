"""The address that a node advertises.

`choice.py` has the rules, `advertised.py` applies them, and `warnings.py` has the texts. The other
files make the observations, with the tests of `probes.py`.
"""
