"""Checks the programs of the recipes with mypy and pyright: `python -m ci.docs.recipe_types`."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from tests.support.manual import PAGES, ROOT, find, read

FOLDER = ROOT / "build/recipes"
SIGNATURES = ROOT / "tests/app/test_typing.py"

MYPY_FLAGS = (
    "--config-file=",  # the defaults, as users have them
    "--cache-dir=build/recipes-cache",
    "--check-untyped-defs",
    "--disable-error-code=import-untyped",
    "--disable-error-code=var-annotated",
    "--explicit-package-bases",
    "--follow-imports=silent",
    "--warn-unused-ignores",
)
SERVICES = "import gossip.catalog; services = gossip.catalog.Services(gossip.Node())"
"""Some blocks use the `services` of an earlier one."""
DEFINES_SERVICES = re.compile(r"\b(as|import)\b.* services\b|services =")


def write_programs() -> None:
    """A block without imports continues an earlier one, so it cannot be checked alone."""
    pages = [page for page in PAGES if page.startswith("docs/recipes/")]
    for block in [*read(*pages, "docs/tasks.md"), find("docs/testing.md", "import respx")]:
        if block.language == "python" and block.text.startswith(("import ", "from ")):
            name = Path(block.page).stem.replace("-", "_")
            padding = "\n" * (block.line - 1)  # so that an error names the line of the page
            head = "" if DEFINES_SERVICES.search(block.text) else SERVICES
            (FOLDER / f"{name}_{block.line}.py").write_text(head + padding + block.text)


def main() -> int:
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(parents=True)
    write_programs()
    shutil.copy(SIGNATURES, FOLDER)
    settings = {"extraPaths": [str(ROOT)], "reportUnnecessaryTypeIgnoreComment": "error"}
    (FOLDER / "pyrightconfig.json").write_text(json.dumps(settings))
    os.environ["PYRIGHT_PYTHON_IGNORE_WARNINGS"] = "1"  # or it asks the network for a newer version
    mypy = "mypy", *MYPY_FLAGS, str(FOLDER)
    pyright = "pyright", "--project", str(FOLDER), "--pythonpath", sys.executable
    codes = [subprocess.call([sys.executable, "-m", *each], cwd=ROOT) for each in (mypy, pyright)]
    return int(any(codes))


if __name__ == "__main__":
    sys.exit(main())
