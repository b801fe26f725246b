"""`--join exec=COMMAND`: only the agent's flags and files may name a program that finds seeds."""

import json
import shlex
import socket

import pytest

import gossip
from gossip._io.seed_resolver import SeedError
from gossip.agent.config.merge_sources import load_settings
from gossip.agent.seed_command import SeedCommand
from gossip.catalog import subprocesses
from gossip.rpc import Client
from tests.support.agent_process import agent
from tests.support.http_client import ask
from tests.support.nodes import own_loopback, serf_node
from tests.support.waiting import SECONDS_MAX, until


@pytest.mark.slow
@pytest.mark.sockets(runs=1)
async def test_a_pool_forms_by_a_command_but_no_client_can_run_one(tmp_path):
    hosts, trace = tmp_path / "hosts,new", tmp_path / "was-run"
    with (
        socket.create_server((own_loopback(), 0)) as a,
        socket.create_server((own_loopback(), 0)) as b,
    ):
        http, rpc = (gossip.Address(*each.getsockname()) for each in (a, b))
    flags = (
        f"--join=exec=cat {hosts}",
        "--retry-interval=0.1",
        f"--http={http}",
        f"--rpc-addr={rpc}",
    )
    async with serf_node("first") as first, agent("--name=second", *flags):
        hosts.write_text(f"{first.address}\n")  # until now, the command has failed
        await until(lambda: first.member("second"))

        seed = f"exec=touch {trace}"
        response = await ask(http, f"agent/join/{seed.replace(' ', '%20')}", b"")
        assert (response.status, "only in the flags and files" in response.text) == (400, True)
        async with Client(str(rpc)) as client:
            with pytest.raises(gossip.errors.RequestError, match="only in the flags and files"):
                await client.join(seed)
    assert not trace.exists()


@pytest.mark.parametrize("as_list", [True, False])
async def test_the_command_of_a_file_runs_without_a_shell(tmp_path, as_list):
    seed, file = "exec=echo 'a:1 b:2' $HOME;c {{x}}", tmp_path / "agent.toml"
    file.write_text(f"seeds = {json.dumps([seed] if as_list else seed)}")
    [command] = load_settings({}, [str(file)], environment={}).node_config().seeds
    assert await command() == ["a:1", "b:2", "$HOME;c", "{{x}}"]


def test_a_printed_configuration_hides_the_arguments_of_a_command():
    config = load_settings({"seeds": ["exec=find --token hidden"]}, environment={}).node_config()
    assert ("exec=find" in repr(config), "hidden" in repr(config)) == (True, False)


def test_the_environment_of_an_agent_cannot_name_a_command():
    settings = load_settings({}, environment={"GOSSIP_SEEDS": "exec=true"})
    assert not settings.node_config().seeds  # the library reads the variable, and refuses it


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("sh -c 'echo a; echo denied >&2; exit 3'", "exited with 3: denied"),
        ("false", "exited with 1$"),
        ("/no/such/program", "cannot be run: No such file"),
        ("yes", "printed more than 65536 bytes"),
    ],
)
async def test_a_command_that_fails_gives_the_reason(command, reason):
    with pytest.raises(SeedError, match=reason):
        await SeedCommand(tuple(shlex.split(command)))()


async def test_too_much_output_is_refused_also_if_it_is_read_after_the_exit(monkeypatch):
    def print_after_exit(size):
        script = f"(while kill -0 $$; do :; done; yes a | head -c {size}) 2> /dev/null &"
        return SeedCommand(("sh", "-c", script))()

    monkeypatch.setattr(subprocesses, "DRAIN_SECONDS", SECONDS_MAX)
    assert await print_after_exit(65536) == ["a"] * 32768
    with pytest.raises(SeedError, match="printed more than 65536 bytes"):
        await print_after_exit(65537)


@pytest.mark.parametrize(
    ("seed", "message"),
    [
        ("exec=", "needs a command"),
        ("exec=echo 'a", "No closing quotation"),
        (
            "provider=aws region=eu-west-1 tag_key=role tag_value=db secret_access_key=hidden",
            'write "exec=aws ec2 describe-instances --region eu-west-1 --filters '
            "Name=tag:role,Values=db ",
        ),
        ("provider=gce credentials_file=hidden", 'write "exec=discover -q addrs provider=gce'),
    ],
)
def test_a_seed_that_cannot_work_says_what_to_write(seed, message):
    with pytest.raises(gossip.ConfigError, match=message) as raised:
        load_settings({"seeds": [seed]}, environment={})
    assert "hidden" not in str(raised.value)
