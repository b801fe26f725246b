"""An agent without tokens serves root, its own user, and the users that its settings name."""

import asyncio
import errno
import grp
import pwd
from unittest import mock

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import gossip
from gossip._io import limits, local_users
from gossip.agent.config.merge_sources import load_settings
from tests.support.manual import block
from tests.support.signing_agents import agent, secret
from tests.support.users import NAMELESS, NOBODY, connection_of, lookups_failing, needs_root
from tests.support.waiting import until

pytestmark = needs_root

NAME = pwd.getpwuid(NOBODY).pw_name
GROUP = grp.getgrgid(pwd.getpwuid(NOBODY).pw_gid).gr_name
WRITE = b"PUT /v1/kv/color HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nred"


async def writes(a, user):
    return (await a.ask("kv/color", b"red", user=user)).status == 200


async def findings(a):
    return [x for x in (await a.ask("gossip/doctor")).json["findings"] if x["code"] == "user"]


async def status_on(streams, request=WRITE):
    reader, writer = streams
    writer.write(request)
    head = (await reader.readuntil(b"\r\n\r\n")).lower()
    await reader.readexactly(int(head.split(b"content-length: ")[1].split()[0]))
    return int(head.split()[1])


def connect(a, user):
    return asyncio.open_connection(sock=connection_of(user, a.context.servers["http"].address))


async def test_the_response_the_log_and_the_doctor_name_the_user_and_the_setting(caplog):
    remedy = f'add "{NAME}" to the agent\'s setting http_users'
    async with agent("a") as a:
        for _ in range(20):
            reply = await a.ask("kv/color", b"red", user=NOBODY)
            assert (reply.status, remedy in reply.text) == (403, True)
            assert "GOSSIP_HTTP_USERS" in reply.text  # with it, the setting has no effect
        assert caplog.text.count(remedy) == 1
        [finding] = await findings(a)
        assert (NAME in str(finding), "http_users" in str(finding)) == (True, True)
        a.context.servers["http"].set_tokens("", "", users=[NAME])
        assert (await writes(a, NOBODY), await findings(a)) == (True, [])


async def test_where_netlink_is_forbidden_a_server_without_a_token_does_not_start():
    with (
        lookups_failing(errno.EAFNOSUPPORT),
        pytest.raises(gossip.ConfigError, match=r"AF_NETLINK.*http_token_file"),
    ):
        async with agent("a"):
            pass


@pytest.mark.parametrize("access", ["token", "everybody"])
async def test_where_netlink_is_forbidden_a_reload_to_local_users_fails_closed(access, tmp_path):
    token = {"http_token_file": secret(tmp_path, "token", "full")}
    with lookups_failing(errno.EAFNOSUPPORT):
        async with agent("a", **(token if access == "token" else {"http_users": ["*"]})) as a:
            assert (await a.ask("kv/color?token=full", b"red", user=NOBODY)).status == 200
            with pytest.raises(gossip.ConfigError, match="AF_NETLINK"):
                a.context.servers["http"].set_tokens("", "")
            refused = await a.ask("kv/color?token=full", b"red", user=NOBODY)
            assert (refused.status, "MASQUERADE" in refused.text) == (403, True)


async def test_a_flood_from_many_users_is_logged_within_a_bound(caplog):
    async with agent("a") as a:
        for user in range(NAMELESS, NAMELESS + 4 * limits.LOG_BURST):
            assert not await writes(a, user)
    assert limits.LOG_BURST <= caplog.text.count("HTTP has refused") < 3 * limits.LOG_BURST


@pytest.mark.parametrize(
    ("names", "admitted"),
    [
        ([], {0}),
        (["only-elsewhere", "@only-elsewhere"], {0}),
        (["only-elsewhere", NAME], {0, NOBODY}),
        ([f"@{GROUP}"], {0, NOBODY}),
        ([str(NAMELESS)], {0, NAMELESS}),
        (["*"], {0, NOBODY, NAMELESS}),
    ],
)
async def test_names_uids_and_groups_admit_users(names, admitted):
    async with agent("a", http_users=names) as a:
        assert {user for user in (0, NOBODY, NAMELESS) if await writes(a, user)} == admitted


async def test_a_user_that_is_created_later_needs_no_reload(monkeypatch):
    monkeypatch.setattr(limits, "USER_NAMES_SECONDS", 0.0)
    async with agent("a", http_users=[NAME]) as a:
        assert not await writes(a, NAMELESS)
        monkeypatch.setattr(pwd, "getpwuid", mock.Mock(return_value=pwd.getpwuid(NOBODY)))
        assert await writes(a, NAMELESS)


async def test_the_user_of_a_service_and_the_holder_of_a_token_need_no_name(tmp_path):
    async with agent("a", identity=[f"db={NOBODY}"]) as a:
        assert (await writes(a, NOBODY), await writes(a, NAMELESS)) == (True, False)
    async with agent("a", http_token_file=secret(tmp_path, "full", "full"), http_users=[NAME]) as a:
        assert (await a.ask("kv/color?token=full", b"red", user=NAMELESS)).status == 200
        assert not await writes(a, NOBODY)


async def test_a_connection_is_looked_up_once_until_its_user_is_taken_off_the_list(monkeypatch):
    lookup = mock.Mock(wraps=local_users.find_socket_owner)
    monkeypatch.setattr(local_users, "find_socket_owner", lookup)
    async with agent("a", http_users=[NAME]) as a:
        streams = await connect(a, NOBODY)
        assert [await status_on(streams) for _ in range(5)] == [200] * 5
        assert lookup.call_count == 1
        server, index = a.context.servers["http"], (await a.ask("kv/color")).index
        watch = asyncio.create_task(a.ask(f"kv/color?index={index}", user=NOBODY))
        await until(lambda: server.api._waits)
        server.set_tokens("", "")
        await a.ask("kv/color", b"a secret")
        assert (await status_on(streams), (await watch).status) == (403, 403)
        streams[1].close()


async def test_a_write_whose_client_has_closed_is_refused_and_logged(caplog):
    async with agent("a") as a:
        with connection_of(NOBODY, a.context.servers["http"].address) as sock:
            sock.sendall(WRITE)
        await until(lambda: "a client's user is unknown" in caplog.text)
        assert (await a.ask("kv/color")).status == 404


@pytest.mark.parametrize(
    ("error", "admits"), [(errno.EMFILE, False), (errno.EPROTONOSUPPORT, True)]
)
async def test_a_failed_lookup_refuses_unless_the_system_has_none(error, admits):
    async with agent("a") as a:
        with lookups_failing(error):
            assert (await writes(a, 0), await writes(a, NOBODY)) == (admits, admits)
        assert await writes(a, 0)


async def test_a_service_cannot_read_a_key_by_redirecting_its_check():
    async def redirect(_):
        raise web.HTTPFound(url)

    async with agent("a") as a, RawTestServer(redirect) as shop:
        await a.ask("kv/password", b"swordfish")
        url, services = f"{a.context.servers['http'].url}/v1/kv/password?raw", a.context.catalog
        for name, checked in ("shop", str(shop.make_url("/"))), ("own", url):
            await services.register(name, check=gossip.catalog.HTTP(checked, interval=0.05))
        await until(lambda: all(each.output for each in services.own_checks.values()))
        assert "a redirected check" in services.own_checks["service:shop"].output
        assert "swordfish" in services.own_checks["service:own"].output


def test_the_manuals_setting_and_its_variable_mean_the_same(tmp_path):
    file = secret(tmp_path, "agent.toml", block("SECURITY.md", "http_users"))
    variable = {"GOSSIP_HTTP_USERS": "postgres,@deploy"}
    from_file = load_settings({}, [str(file)], environment={}).agent.http_users
    from_variable = load_settings({}, environment=variable).agent.http_users
    assert [*from_file] == [*from_variable] == ["postgres", "@deploy"]
