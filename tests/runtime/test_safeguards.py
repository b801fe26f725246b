"""A safeguard that the environment names holds, or the node refuses to start."""

import json

import pytest

import gossip
from tests.support.nodes import own_loopback

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]

OLD, NEW = gossip.generate_key(), gossip.generate_key()


@pytest.fixture
def keyring(tmp_path, monkeypatch):
    (path := tmp_path / "keyring.json").touch(0o600)
    path.write_text(json.dumps([gossip.encode_key(OLD)]))
    monkeypatch.setenv("GOSSIP_KEYRING_FILE", str(path))
    return path


async def test_a_node_reads_the_keyring_of_the_variable_and_never_writes_it(keyring):
    before = keyring.read_text()
    async with gossip.Node() as node:
        await node.keys.install(NEW)
        assert node.keyring.keys == (OLD, NEW)
    assert keyring.read_text() == before


def test_any_other_key_comes_before_that_keyring(keyring, monkeypatch):
    assert gossip.Node(key=NEW).keyring.keys == (NEW,)
    assert gossip.Node(plaintext=True).keyring.keys == ()
    monkeypatch.setenv("GOSSIP_KEY", gossip.encode_key(NEW))
    assert gossip.Node().keyring.keys == (NEW,)


def test_a_missing_keyring_does_not_mean_plaintext(keyring):
    keyring.unlink()
    with pytest.raises(gossip.ConfigError, match=r"keyring\.json"):
        gossip.Node()


async def test_the_variable_keeps_other_networks_out(monkeypatch):
    here, elsewhere = own_loopback(0), own_loopback(1)
    monkeypatch.setenv("GOSSIP_CIDRS_ALLOWED", f"10.0.0.0/8, {here}/32")
    async with (
        gossip.Node("guarded", bind=f"{here}:0") as guarded,
        gossip.Node("other", bind=f"{elsewhere}:0", cidrs_allowed=[]) as other,
    ):
        assert guarded.config.cidrs_allowed == ("10.0.0.0/8", f"{here}/32")
        await guarded.join(str(other.address))
        assert guarded.member("other") is None


def test_a_wrong_list_names_the_variable(monkeypatch):
    monkeypatch.setenv("GOSSIP_CIDRS_ALLOWED", "10.0.0.0/99")
    with pytest.raises(gossip.ConfigError, match="variable GOSSIP_CIDRS_ALLOWED"):
        gossip.Node()


@pytest.mark.parametrize("kind", [gossip.Node, gossip.Memberlist])
async def test_a_list_without_the_own_address_is_refused(kind):
    with pytest.raises(gossip.ConfigError, match=r"add the node's own address 127\.0\.0\.1"):
        await kind(cidrs_allowed=["10.0.0.0/8"]).start()
