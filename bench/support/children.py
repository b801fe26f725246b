"""The import path of the Python processes that a benchmark or a report starts."""

from __future__ import annotations

import os
from pathlib import Path

import gossip._core

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = Path(gossip._core.__file__).resolve().parent


def set_import_path() -> None:
    """Lets `python -P` import the package that is measured, and `bench` behind it."""
    os.environ["PYTHONPATH"] = f"{PACKAGE.parent}{os.pathsep}{ROOT}"
