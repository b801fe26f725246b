"""Benchmarks. `python -m bench` runs them and checks them against targets.toml."""

import sys
from pathlib import Path

# `python -m bench` puts the checkout first, where a source that is not built would hide the
# installed package.
_ROOT = Path(__file__).resolve().parents[1]
if not any((_ROOT / "gossip").glob("_core*.so")):
    sys.path.sort(key=lambda entry: Path(entry).resolve() == _ROOT)
