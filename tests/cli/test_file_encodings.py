"""Files are UTF-8, with or without a byte-order mark. Any other is refused by its name."""

import os

import pytest
from click.testing import CliRunner

import gossip
from gossip._io.key_sources import find_keys
from gossip.agent.components.tags_file import with_saved_tags
from gossip.agent.config.files import FileError, read
from gossip.mesh.agent_client import AgentClient
from gossip.rpc.auth_key import read_auth_key, read_token_file
from gossip.sim.__main__ import main as sim

KEY = gossip.generate_key()
TEXT = gossip.encode_key(KEY)
ADVICE = "save the file as UTF-8"

# For each kind of file: a text, how it is read, and the result.
FILES = {
    "a.toml": ('name = "a"', lambda file: read(file).values, {"name": "a"}),
    "a.json": ('{"name": "a"}', lambda file: read(file).values, {"name": "a"}),
    "a.hcl": ('name = "a"', lambda file: read(file).values, {"name": "a"}),
    "key": (TEXT, lambda file: find_keys(gossip.Config(key_file=file), {}), (KEY,)),
    "keyring": (
        f'["{TEXT}"]',
        lambda file: find_keys(gossip.NodeConfig(keyring_file=file), {}),
        (KEY,),
    ),
    "rpc.key": (TEXT, read_auth_key, TEXT),
    "agent.token": (TEXT, lambda file: read_token_file(file, "http_token_file"), TEXT),
    "client.token": (TEXT, lambda file: AgentClient(token_file=file)._token, TEXT),
}


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_utf_8_is_read(tmp_path, name, encoding):
    text, load, result = FILES[name]
    (file := tmp_path / name).write_bytes(f"{text}\r\n".encode(encoding))
    assert load(file) == result


@pytest.mark.parametrize("name", FILES)
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "utf-16-be"])
def test_utf_16_is_refused_with_the_name_of_the_file_and_the_remedy(tmp_path, name, encoding):
    text, load, _ = FILES[name]
    (file := tmp_path / name).write_bytes(text.encode(encoding))
    with pytest.raises((gossip.ConfigError, FileError)) as raised:
        load(file)
    assert str(file) in str(raised.value)
    # Without a byte-order mark it decodes, and the parser of settings or keys refuses it.
    if encoding == "utf-16" or name.endswith((".token", ".key")):
        assert ADVICE in str(raised.value)


@pytest.mark.parametrize("name", [name for name in FILES if not name.startswith("a.")])
def test_a_huge_file_of_a_secret_is_refused_without_reading_it_whole(tmp_path, name):
    text, load, _ = FILES[name]
    (file := tmp_path / name).write_text(text + "x" * (2 << 20))
    os.truncate(file, 1 << 40)  # sparse
    with pytest.raises(gossip.ConfigError, match=f"{name}(: it is far too large| must hold one)"):
        load(file)


def test_a_scenario_in_utf_16_is_named(tmp_path):
    (file := tmp_path / "a.toml").write_text("nodes = 3", "utf-16")
    done = CliRunner().invoke(sim, ["run", str(file)])
    assert (done.exit_code, str(file) in done.stderr, ADVICE in done.stderr) == (1, True, True)


def test_a_tags_file_in_latin_1_is_named(tmp_path):
    (file := tmp_path / "tags").write_text('{"role": "größe"}', "latin-1")
    with pytest.raises(gossip.ConfigError) as refused:
        with_saved_tags(gossip.NodeConfig(), file)
    assert (str(file) in str(refused.value), ADVICE in str(refused.value)) == (True, True)
