"""A NAT rule that also rewrites connections over loopback hides the users of local nodes."""

import shutil
import subprocess
import sys

import pytest

from tests.support.manual import ROOT

NETWORK = """
    ip link set lo up
    ip link add eth0 type veth peer name eth1
    ip addr add 10.0.0.5/24 dev eth0
    ip link set eth0 up
    nft "table ip nat { chain out { type nat hook postrouting priority 100; $RULE; }; }"
    exec "$@"
"""

PAIRS = """
import asyncio, gossip

async def second_of(first, second):
    try:
        async with gossip.Node("a", **first), gossip.Node("b", **second) as b:
            return len(b.alive())
    except gossip.BindError as error:
        return "refused" if "! -o lo" in str(error) else error

for pair in [{}] * 2, [{"key": bytes(32)}] * 2, [{"plaintext": True}] * 2, [{}, {"label": "other"}]:
    print(asyncio.run(second_of(*pair)))
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rule", "without_key"), [("masquerade", "refused"), ("oifname != lo masquerade", "2")]
)
def test_only_a_node_that_nat_keeps_from_its_pool_is_refused(rule, without_key):
    has_tools = shutil.which("ip") and shutil.which("nft")
    if not has_tools or subprocess.run(["unshare", "-n", "true"], check=False).returncode:
        pytest.skip("needs nft and a network namespace")
    program = sys.executable, "-c", PAIRS
    command = "unshare", "-n", "sh", "-ec", NETWORK.replace("$RULE", rule), "-", *program
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert ended.stdout.splitlines() == [without_key, "2", "2", "1"], ended.stderr
