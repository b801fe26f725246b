"""No error or warning repeats a secret that was given in the wrong place or with wrong quotes."""

from __future__ import annotations

import base64
import json
import random
import traceback
import uuid

import pytest
from click.testing import CliRunner

import gossip
from gossip._util.redaction import HIDDEN, redact
from gossip.cli.keys import resolve_key
from gossip.cli.main import main
from gossip.mesh.agent_client import AgentClient
from tests.support.certificates import certificate

RAW = [random.Random(seed).randbytes((32, 24, 16)[seed % 3]) for seed in range(300)]
KEYS = [*map(gossip.encode_key, RAW)]


def repeats(secret, text):
    return any(secret[at : at + 8].lower() in text.lower() for at in range(len(secret) - 7))


def validate(file, text):
    file.write_text(text)
    return CliRunner().invoke(main, ["validate", str(file)])


def test_generated_secrets_are_hidden():
    for raw, key in zip(RAW, KEYS, strict=True):
        url_safe = base64.urlsafe_b64encode(raw).decode()
        for secret in key, f"{key}\n", [key], raw.hex(), url_safe, uuid.UUID(bytes=raw[:16]):
            assert redact(secret) == HIDDEN


@pytest.mark.parametrize(
    "name",
    [
        "gossip.key",
        "gossip-key-2027-01",
        "/run/secrets/gossip_key",
        "/run/secrets/GOSSIP_KEY",
        "/Library/Preferences/MyShop/key",
        "${CREDENTIALS_DIRECTORY}/rpc.key",
        "/var/lib/pods/0b7e1c52-9a3f-4d68-b1e0-5c2f7a9d4e13/token",
    ],
)
def test_the_name_of_a_missing_file_is_shown(name):
    assert redact(name) == name


@pytest.mark.parametrize(
    "line",
    [
        "key_file = $",
        "key_file = [$]",
        "keyring_file = $",
        "rpc_auth_file = $",
        "http_token_file = $",
        "http_read_token_file = $",
        "http_service_token_file = [$]",
        "http_service_token_file = {db = $}",
        "service_key_file = $",
        "service_roots_file = $",
        'wan = "127.0.0.1:0"\nwan_key_file = $',
    ],
)
def test_a_key_in_place_of_a_files_name(tmp_path, line):
    for key in KEYS[:3]:
        result = validate(tmp_path / "a.toml", line.replace("$", json.dumps(key)))
        assert (result.exit_code, HIDDEN in result.output) == (2, True), result.output
        assert not repeats(key, result.output)


@pytest.mark.parametrize("words", ["members --rpc-auth-file", "snapshot save backup --token-file"])
def test_a_command_does_not_repeat_a_key_in_place_of_its_file(words):
    result = CliRunner().invoke(main, [*words.split(), KEYS[0]])
    assert (result.exit_code, HIDDEN in result.output) == (2, True), result.output
    assert not repeats(KEYS[0], result.output)


def test_a_private_key_in_place_of_a_certificates_file(tmp_path):
    pem = certificate().decode()
    output = validate(tmp_path / "a.toml", f"http_cert_file = {json.dumps(pem)}").output
    assert HIDDEN in output
    assert not repeats(pem.splitlines()[-3], output)


@pytest.mark.parametrize("value", ["$", '"$', '$"', "'$'", '""$""', '"\\$\\"', '["a" "$"]'])
def test_a_badly_quoted_key_in_hcl(tmp_path, value):
    for key in KEYS[:12]:
        result = validate(tmp_path / "a.hcl", f"encrypt = {value.replace('$', key)}\n")
        assert (result.exit_code, "a.hcl" in result.output) == (2, True), result.output
        assert not repeats(key, result.output)


@pytest.mark.parametrize(
    "mistake",
    [
        lambda: gossip.Node(bind="127.0.0.1:0", key_file=KEYS[0]),
        lambda: gossip.Node(bind="127.0.0.1:0", key_file=KEYS[0].encode()),
        lambda: AgentClient("http://127.0.0.1:8500", KEYS[0]),
    ],
)
def test_a_programs_traceback_has_no_key(mistake):
    with pytest.raises(gossip.ConfigError) as caught:
        mistake()
    assert not repeats(KEYS[0], "".join(traceback.format_exception(caught.value)))


async def test_gossip_keys_does_not_repeat_a_key_in_place_of_its_file():
    with pytest.raises(gossip.ArgumentError, match=f"^{HIDDEN} is neither"):
        await resolve_key(KEYS[0], {})
