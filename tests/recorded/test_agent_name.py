"""An agent takes its name from the file that today's package, or any release, has written."""

from pathlib import Path

import pytest

import gossip
from tests.recorded import names
from tests.recorded.recordings import releases_with, unpack

pytestmark = [pytest.mark.slow, pytest.mark.sockets(runs=1)]

TODAY = Path(gossip.__file__).parents[1]


@pytest.mark.parametrize("version", [*releases_with("name of an agent"), "today"])
def test_an_agent_keeps_its_name(version, tmp_path):
    if version == "today":
        names.write(folder := tmp_path / "name", TODAY)
    else:
        folder = unpack(version, "name", tmp_path)
    names.check(folder, TODAY)
