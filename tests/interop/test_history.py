"""What was stored is there, whatever happens to the agents: short forms.

`python -m tests.interop.history` runs the long ones, with all faults.
"""

import pytest

from tests.interop.history.run import tried


@pytest.mark.cell(7, seconds=60)
async def test_keys_and_services_outlive_crashes_damaged_files_and_days_without_power():
    await tried(False, ["killed", "disk", "short", "days"])


@pytest.mark.cell(7, seconds=20)
async def test_a_full_disk_loses_no_confirmed_write():
    """It ends before later writes have replaced those that the disk did not take."""
    await tried(False, ["disk"])


@pytest.mark.cell(9, seconds=60)
async def test_with_raft_no_write_is_lost_and_no_lock_has_two_holders():
    await tried(True, ["killed", "engine", "cut"])
