"""What `gossip validate` says of files written for Consul, and of absurd ones."""

from __future__ import annotations

import json

import pytest
from click.testing import CliRunner

from gossip.agent.config.merge_sources import load_settings
from gossip.cli.main import main

NO_FAULT = "The files have no fault."


@pytest.fixture
def validate(tmp_path):
    def run(text, name="a.json"):
        (tmp_path / name).write_text(text if isinstance(text, str) else json.dumps(text))
        found = CliRunner().invoke(main, ["validate", str(tmp_path)], env={"GOSSIP_BIND": None})
        return found.exit_code, found.output

    return run


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ({"retry_join": ["192.0.2.1"]}, "cannot join other machines"),
        ({"retry_join": ["consul.example"], "bind_addr": "127.0.0.1"}, "cannot join"),
    ],
)
def test_a_file_that_cannot_do_its_job_is_not_called_faultless(validate, given, said) -> None:
    code, output = validate(given)
    assert (code, said in output, NO_FAULT in output) == (0, True, False), output


@pytest.mark.parametrize(
    "given",
    [
        " \n",
        {"retry_join": ["127.0.0.2:8301", "localhost", "b/[::1]:1"]},
        {"retry_join": ["192.0.2.1"], "bind_addr": "192.0.2.2", "plaintext": True},
        {"acl_enforce_version_8": False},
        {"http": "off"},
        {"domain": "Consul."},
    ],
)
def test_a_file_that_works_has_no_fault(validate, given) -> None:
    code, output = validate(given)
    assert (code, NO_FAULT in output) == (0, True), output


@pytest.mark.parametrize("name", ["failover_services", "kubernetes_namespaces"])
def test_blanks_around_the_names_of_a_list_are_stripped(tmp_path, name) -> None:
    (tmp_path / "a.json").write_text(json.dumps({name: [" db", "cache\t"]}))
    settings = load_settings({}, folders=[str(tmp_path)], environment={})
    assert getattr(settings.agent, name) == ["db", "cache"]


def test_null_in_meta_is_an_empty_string(tmp_path) -> None:
    (tmp_path / "a.json").write_text('{"service": {"name": "web", "meta": {"zone": null}}}')
    settings = load_settings({}, folders=[str(tmp_path)], environment={})
    assert settings.definitions.services["web"]["meta"] == {"zone": ""}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("a.hcl", 'Kind = "service-defaults"\nName = "db"', "is a config entry"),
        ("a.hcl", f'advertise_addr = "{"{{" * 1000}"', "at most 1024 characters"),
        ("a.json", {"retry_join": ["{{ GetPrivateIP }}"] * 100}, "more than 64 templates"),
        ("a.json", {"services": [{}] * 9000}, "a service needs a name"),
        ("a.toml", "'x' . " * 1000 + "x = 1", "nested too deeply"),
        ("a.hcl", "check " + "x " * 1000 + "{}", "nested too deeply"),
        ("a.json", '{"protocol": ' + "1" * 5000 + "}", "number that is too long"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_file_that_cannot_be_used_is_refused_in_one_line(validate, name, text, said) -> None:
    code, output = validate(text, name)
    assert (code, said in output, output.count("\n")) == (2, True, 1), output


def test_dots_in_strings_and_comments_are_no_nesting(validate) -> None:
    dotted = "x." * 100
    assert validate(f'# {dotted}\ntags = {{a = "{dotted}"}}', "a.toml") == (0, f"{NO_FAULT}\n")


def test_only_the_first_errors_of_a_file_are_listed(validate) -> None:
    code, output = validate({f"key{number}": 1 for number in range(1000)})
    assert (code, output.count("\n")) == (2, 50)


def test_the_options_that_its_messages_advise_are_accepted(tmp_path) -> None:
    config, key = tmp_path / "agent.toml", tmp_path / "gossip.key"
    config.write_text('bind = "0.0.0.0"')
    key.touch(0o600)
    key.write_text(CliRunner().invoke(main, ["keygen"]).stdout)
    runner = CliRunner(env=dict.fromkeys(["GOSSIP_BIND", "GOSSIP_KEY", "GOSSIP_RPC_ADDR"]))
    arguments = ["validate", str(config)]
    for option in "--key-file", "--rpc-auth-file":
        assert option in runner.invoke(main, arguments).output
        arguments += [option, str(key)]
    assert runner.invoke(main, arguments).output.splitlines()[-1] == NO_FAULT


@pytest.mark.parametrize(
    ("given", "role"),
    [
        ({}, "fallback"),
        ({"server": False}, "fallback"),
        ({"server": True}, "server"),
        ({"bootstrap_expect": 3}, "server"),
        ({"server": True, "raft_voter": False}, "client"),
    ],
)
def test_it_says_which_role_in_a_raft_group_the_files_give(validate, given, role):
    code, output = validate({"datacenter": "dc1", "bind_addr": "127.0.0.1", **given})
    assert code == 0
    assert f"With --raft, the agent is a {role}:" in output
    assert output.splitlines()[-1] == NO_FAULT


def test_it_names_no_role_for_files_that_give_none(validate):
    assert "the agent is" not in validate({"service": {"name": "web", "port": 80}})[1]


SERVICE_AT = 'service {{\nname = "{}"\naddress = {}\n}}\n'.format


@pytest.mark.parametrize(
    ("name", "text", "said", "value"),
    [
        ("a.toml", '[tags]\nrole = "web"\nencrypt = "s3cret"', "3: encrypt is below", "s3cret"),
        ("a.toml", 'log_level = "info"\n[ tags ]\nlog_level = "loud"', "3: log_level is", "loud"),
    ],
)
def test_a_setting_below_tags_is_refused_without_its_value(validate, name, text, said, value):
    code, output = validate(text, name)
    assert f"{name}, line {said}" in output
    assert (code, value in output, NO_FAULT in output) == (2, False, False)


@pytest.mark.parametrize(
    ("name", "text", "said", "value"),
    [
        ("a.hcl", SERVICE_AT("a", '"x"') + SERVICE_AT("b", "10.0.0.7"), "7: unexpected", "0.0.7"),
        ("a.hcl", 'service {\nname = "a"\ntags = ["${v}", v1.2]\n}', "3: unexpected", "v1.2"),
        ("a.hcl", SERVICE_AT("a", "null"), "3: unexpected", "null"),
        ("a.json", '{"server": "flase"}', "1: server", "flase"),
    ],
)
def test_a_value_that_would_have_to_be_guessed_is_refused(validate, name, text, said, value):
    code, output = validate(text, name)
    assert f"{name}, line {said}" in output
    assert (code, value in output) == (2, False)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.hcl", 'service {\nname = "a"\ntags = ["prod", "${ zone }", "${a+1}"]\n}'),
        ("a.json", '{"server": " True", "log_json": 0, "tags": {"raft": "[tags]"}}'),
        ("a.toml", '[tags]\ndatacenter = "eu"\nhttp = "8080"\ntransport = "grpc"\nzone = "b"'),
        ("a.toml", '# instead of [tags]\ntags = { raft = "yes" }'),
    ],
)
def test_a_value_that_only_resembles_a_mistake_gets_no_warning(validate, name, text):
    assert NO_FAULT in validate(text, name)[1]
