"""The settings that grant keys to a service's token, at a start and at a reload."""

import pytest
from click.testing import CliRunner

import gossip
from gossip.agent.config.merge_sources import load_settings
from gossip.cli.main import main
from tests.support.signing_agents import secret

from .restartable_agent import RestartableAgent

SPRING = ["shop=config/shop/", "shop=config/shop,default/"]


@pytest.mark.parametrize(
    "grant",
    [
        *("shop", "shop=", "=a/", "shop.london=a/", 7),
        *("shop=/", "shop=/a/", "shop=*", "shop=a/*", "shop=a/ ", "shop= a/"),
        *("shop=a/,b/", "shop=a,ci=b"),
    ],
)
@pytest.mark.parametrize("setting", ["http_service_kv_read", "http_service_kv_write"])
def test_a_grant_that_would_not_do_what_it_seems_to_is_refused(setting, grant):
    with pytest.raises(gossip.ConfigError, match=setting.replace("_", "-")):
        load_settings({setting: [grant]}, environment={})


def test_a_variable_lists_grants_with_white_space_because_folders_have_commas():
    environment = {"GOSSIP_HTTP_SERVICE_KV_READ": "\n ".join(SPRING)}
    assert load_settings({}, environment=environment).agent.http_service_kv_read == SPRING


def test_each_repeated_option_counts():
    options = [f"--http-service-kv-write={each}" for each in ("shop=*", *SPRING)]
    done = CliRunner().invoke(main, ["agent", *options])
    assert (done.exit_code, "'shop=*' must name one key" in done.output) == (2, True)


@pytest.mark.parametrize(
    ("flags", "warns"),
    [
        ({}, True),
        ({"http_service_token_file": ["web=token"]}, True),
        ({"http_service_token_file": ["Shop=token"]}, False),
        ({"identity": ["shop=0"]}, True),
        ({"identity": ["shop=0"], "http_token_file": "token"}, False),
    ],
)
def test_a_grant_to_a_service_that_cannot_use_it_is_a_warning(flags, warns):
    settings = load_settings({"http_service_kv_read": SPRING, **flags}, environment={})
    assert ("keys granted to shop have no effect" in str(settings.warnings)) == warns


@pytest.mark.sockets(runs=1)
async def test_every_reload_applies_the_grants(tmp_path):
    def settings(services, *folders):
        return {
            "http_token_file": secret(tmp_path, "full", "full"),
            "http_service_token_file": [f"{name}={tmp_path / name}" for name in services],
            "http_service_kv_read": [f"shop={folder}/" for folder in folders[:1]],
            "http_service_kv_write": [f"shop={folder}/" for folder in folders[1:]],
        }

    async def granted():
        return [each for each in "abc" if await a.status("shop", f"kv/{each}/key") != 403]

    secret(tmp_path, "shop", "shop")
    async with RestartableAgent(tmp_path, **settings(["shop"], "a", "b")) as a:
        assert await granted() == ["a", "b"]
        a.configure(**settings(["shop"], "b", "c"))
        await a.reload()
        async for when in a.now_and_after_reload_and_restart():
            assert await granted() == ["b", "c"], when
        a.configure(**settings(["shop", "missing"], "b"))
        await a._agent.reload()
        assert (await granted(), a.context.reloaded) == (["b"], False)
        a.configure(**settings([], "b"))
        await a.reload()
        assert await granted() == []
