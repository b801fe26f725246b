"""One request for each route, command and kind of query, with a small answer. A second row of the
same subject adds a comma and its case. The HTTP requests are those of the table of rights."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable
from http.client import HTTPResponse
from typing import NamedTuple
from urllib.parse import urlencode

from bench.reports import consul_changes
from bench.routes.scene import INSTANCES_OF_A_SERVICE, KEY, SPARE_KEY, Scene
from gossip._admin.commands import READ_COMMANDS, WRITE_COMMANDS
from gossip.rpc.wire import COMMANDS, Record
from gossip.servers.dns.answers import _RESOLVERS
from gossip.servers.dns.wire import Code, Type
from gossip.servers.http.endpoints import raft_kv
from gossip.servers.http.handler_types import Routes
from gossip.servers.http.routes import RAFT_ROUTES, ROUTES
from gossip.servers.http.ui_data import CATALOG_INTERVAL
from tests.http import route_table
from tests.http.route_table import NAMES

Step = Callable[[Scene], object]

WITH_RAFT = "with Raft"
NEW_CONNECTION = "GET status/leader, on a new connection"


class Row(NamedTuple):
    """Only the request is timed."""

    request: Step
    prepare: Step = lambda _: None


def subjects() -> set[str]:
    """All that needs a row."""
    return {
        *(f"{method} {route}" for route, methods in RAFT_ROUTES.items() for method in methods),
        *(f"GET gossip/{command}" for command in READ_COMMANDS),
        *(f"PUT gossip/{command}" for command in WRITE_COMMANDS),
        *(f"RPC {command}" for command in COMMANDS),
        *(f"DNS {kind.name}" for kind in Type if kind is not Type.OPT),  # OPT is no query
        *(f"DNS {kind}" for kind in _RESOLVERS),
    } - {"GET gossip/", "PUT gossip/"}


def subject_of(row: str) -> str:
    return row.partition(",")[0]


# HTTP.


def http(method: str, path: str, body: object = None, status: int = 200) -> Step:
    """The path may name what the scene has `left`."""
    return lambda s: s.http(method, path.format_map(s.left), body, status)


def get(path: str, status: int = 200) -> Row:
    return Row(http("GET", path, status=status))


def create_session(s: Scene) -> None:
    """Also destroys the last one."""
    if "session" in s.left:
        s.http("PUT", f"session/destroy/{s.left['session']}")
    s.left["session"] = json.loads(s.http("PUT", "session/create"))["ID"]


delete_intention = http("DELETE", f"connect/intentions/exact{NAMES}")


def create_intention(s: Scene) -> None:
    """Consul gives an ID only to an intention that was created in this way."""
    delete_intention(s)
    s.left["intention"] = json.loads(s.http("POST", "connect/intentions", _INTENTION))["ID"]


def save_snapshot(s: Scene) -> None:
    s.left["snapshot"] = s.http("GET", "snapshot")


def on_new_connection(s: Scene) -> None:
    s.http("GET", "status/leader")
    s.agent.client.close()


def register_and_wait(s: Scene) -> None:
    """The web page's tables follow a change later."""
    s.change_other_node()
    time.sleep(CATALOG_INTERVAL / 5)


def wake(path: str, change: Step) -> Row:
    """A change, and the response to the one client that waits for it."""

    def wait(s: Scene) -> None:
        s.left["watcher"] = s.connect(s.agent.http)
        s.left["watcher"].sendall(s.agent.watch_request(path))

    def request(s: Scene) -> None:
        change(s)
        with HTTPResponse(s.left["watcher"]) as response:
            response.begin()
            response.read()

    return Row(request, wait)


def _command(method: str, name: str, /, **arguments: object) -> tuple[str, Row]:
    path = f"gossip/{name}"
    if method == "GET":
        return f"GET {path}", get(f"{path}?{urlencode(arguments, safe='{}')}")
    return f"PUT {path}", Row(http("PUT", path, arguments))


_INTENTION = {"SourceName": "web", "DestinationName": "db", "Action": "allow"}
_ENTRY = {
    "Kind": "service-intentions",
    "Name": "db",
    "Sources": [{"Name": "web", "Action": "deny"}],
}
_EXTERNAL = {"Node": "x", "Address": "127.0.0.9", "Service": {"Service": "mail"}}
_SPARE = {"Key": SPARE_KEY}
_install_key = http("POST", "operator/keyring", _SPARE)
_deregister_external = http("PUT", "catalog/deregister", {"Node": "x"})
_register_external = http("PUT", "catalog/register", _EXTERNAL)
_deregister_db = http("PUT", "agent/service/deregister/db")

_OF_THE_TABLE = {
    f"{row.method} {row.route}": Row(
        http(row.method, row.route + row.rest, row.body),
        create_session if "session" in row.route else lambda _: None,
    )
    for row in route_table.ROWS
    if row.route != "gossip/"
}

_HTTP = _OF_THE_TABLE | {
    # The table's request is refused or changes nothing, or its answer would be empty or large.
    "DELETE connect/intentions/": Row(
        http("DELETE", "connect/intentions/{intention}"), create_intention
    ),
    "DELETE operator/keyring": Row(http("DELETE", "operator/keyring", _SPARE), _install_key),
    "GET catalog/node-services/": get("catalog/node-services/other"),
    "GET catalog/node/": get("catalog/node/other"),
    "GET connect/ca/elsewhere": get("connect/ca/elsewhere", 500),  # there is no other datacenter
    "GET connect/intentions/": Row(http("GET", "connect/intentions/{intention}"), create_intention),
    "GET coordinate/node/": get("coordinate/node/{node}"),
    "GET gossip/page": Row(
        http("GET", "gossip/page?since={version}&read=value::shop/color"),
        lambda s: s.left.update(version=_page_version(s)),
    ),
    "GET health/node/": get("health/node/other"),
    "GET session/node/": Row(http("GET", "session/node/{node}"), create_session),
    "POST connect/intentions": Row(
        http("POST", "connect/intentions", _INTENTION), delete_intention
    ),
    "POST operator/keyring": Row(_install_key),
    "PUT agent/maintenance": Row(
        http("PUT", "agent/maintenance?enable=false"), http("PUT", "agent/maintenance?enable=true")
    ),
    "PUT agent/service/maintenance/": Row(
        http("PUT", "agent/service/maintenance/db?enable=false"),
        http("PUT", "agent/service/maintenance/db?enable=true"),
    ),
    "PUT catalog/deregister": Row(_deregister_external, _register_external),
    "PUT catalog/register": Row(_register_external, _deregister_external),
    "PUT config": Row(http("PUT", "config", _ENTRY)),
    "PUT connect/intentions/": Row(
        http("PUT", "connect/intentions/{intention}", _INTENTION | {"Action": "deny"}),
        create_intention,
    ),
    "PUT operator/keyring": Row(http("PUT", "operator/keyring", {"Key": KEY})),
    "PUT snapshot": Row(lambda s: s.http("PUT", "snapshot", s.left["snapshot"]), save_snapshot),
    # Further cases.
    NEW_CONNECTION: Row(on_new_connection, lambda s: s.agent.client.close()),
    "DELETE kv/, a folder": Row(http("DELETE", "kv/shop/?recurse")),
    "GET health/service/, 20 instances": Row(
        http("GET", "health/service/service-1?passing"),
        lambda s: consul_changes.register(s.agent, INSTANCES_OF_A_SERVICE, "service-1", s.number),
    ),
    "GET health/service/, missing": get("health/service/missing"),
    "GET health/state/, critical": get("health/state/critical"),
    "GET kv/, a folder": get("kv/shop/?recurse"),
    "GET kv/, the top folders": get("kv/?keys&separator=/"),
    "GET kv/, missing": get("kv/tenant/missing", 404),
    "PUT agent/check/fail/, with a watcher": wake(
        "health/service/db", http("PUT", "agent/check/fail/service:db")
    ),
    "PUT agent/service/register, a new sidecar": Row(
        http("PUT", "agent/service/register", {"Name": "db", "Connect": {"SidecarService": {}}}),
        _deregister_db,
    ),
    "PUT catalog/register, with the page's tables": Row(
        register_and_wait, lambda _: time.sleep(2.2 * CATALOG_INTERVAL)
    ),
    "PUT kv/, with a watcher": wake("kv/shop/color", http("PUT", "kv/shop/color", b"red")),
}


def _page_version(s: Scene) -> str:
    version: str = json.loads(s.http("GET", f"gossip/page?since={s.left.get('version')}"))[
        "version"
    ]
    return version


_ADMIN = dict(
    [
        _command("GET", "calls"),
        _command("GET", "doctor"),
        _command("GET", "kv-check", key="shop/color", size=100),
        _command("GET", "kv-get", key="shop/color"),
        _command("GET", "kv-page", key="shop/"),
        _command("GET", "members"),
        _command("GET", "services", name="db"),
        _command("GET", "why", name="{node}"),
        _command("GET", "why-call", source="web", destination="db"),
        _command("PUT", "kv-delete", key="shop/color"),
        _command("PUT", "kv-put", key="shop/color", value="cmVk"),
        _command("PUT", "maintain", id="db", enable=False),
        _command("PUT", "reload"),
    ]
)


# RPC.


def rpc(command: str, first: Step = lambda _: None, **body: object) -> tuple[str, Row]:
    """A value of the body may be a function of the scene."""

    def prepare(s: Scene) -> None:
        s.open_rpc()
        first(s)

    def request(s: Scene) -> None:
        s.rpc(command, **{name: each(s) if callable(each) else each for name, each in body.items()})

    return f"RPC {command}", Row(request, prepare)


def receive_query(s: Scene) -> None:
    s.rpc("stream", Type="query")
    s.rpc("query", Name="load")
    s.left["query"] = s.receive(Record).body["ID"]


_RPC = {"RPC handshake": Row(Scene.open_rpc)} | dict(
    [
        rpc("auth"),
        rpc("event", Name="deploy"),
        rpc("force-leave", Node="nobody"),
        rpc("get-coordinate", Node=lambda s: s.agent.name),
        rpc("gossip-ask", Question="kv-get", Given='{"key": "shop/color"}'),
        rpc("gossip-doctor"),
        rpc("gossip-events", Kinds=["member_joined"]),
        rpc("gossip-keys"),
        rpc("gossip-members"),
        rpc("gossip-stats"),
        rpc("gossip-why", Node=lambda s: s.agent.name),
        rpc("install-key", Key=SPARE_KEY),
        rpc("join", Existing=lambda s: [s.left["address"]]),
        rpc("list-keys"),
        rpc("members"),
        rpc("members-filtered", Status="alive"),
        rpc("monitor", LogLevel="err"),
        rpc("query", Name="load"),
        rpc("remove-key", _install_key, Key=SPARE_KEY),
        rpc("respond", receive_query, ID=lambda s: s.left["query"]),
        rpc("stats"),
        rpc("stop", lambda s: s.rpc("stream", Type="user"), Stop=2),
        rpc("stream", Type="user"),
        rpc("tags", Tags=lambda s: {"version": str(s.number)}),
        rpc("use-key", Key=KEY),
    ]
)


# DNS.


def dns(kind: Type, name: str, code: Code = Code.DONE, *, by_tcp: bool = False) -> Row:
    return Row(lambda s: s.dns(kind, name, code, by_tcp=by_tcp))


_DB = "db.service.consul"
_DNS = {
    **{f"DNS {kind.name}": dns(kind, _DB) for kind in (Type.A, Type.AAAA, Type.SRV, Type.ANY)},
    **{f"DNS {kind.name}": dns(kind, "consul") for kind in (Type.NS, Type.SOA)},
    **{f"DNS {it.name}": dns(it, "consul", Code.NOT_IMPLEMENTED) for it in (Type.AXFR, Type.IXFR)},
    "DNS CNAME": dns(Type.CNAME, _DB),
    "DNS TXT": dns(Type.TXT, "other.node.consul"),
    "DNS PTR": dns(Type.PTR, (consul_changes.FIRST_NODE + 1).reverse_pointer),
    "DNS PTR, of a service": dns(Type.PTR, (consul_changes.FIRST_INSTANCE + 1).reverse_pointer),
    "DNS PTR, unknown": dns(Type.PTR, "9.9.9.127.in-addr.arpa", Code.REFUSED),
    "DNS addr": dns(Type.A, "7f000001.addr.dc1.consul"),
    "DNS node": dns(Type.A, "other.node.consul"),
    "DNS node, missing": dns(Type.A, "missing.node.consul", Code.NO_SUCH_NAME),
    "DNS service": dns(Type.SRV, "_db._v1.service.consul"),
    "DNS service, by TCP": dns(Type.A, _DB, by_tcp=True),
    "DNS service, missing": dns(Type.A, "missing.service.consul", Code.NO_SUCH_NAME),
}


def _rows_of(routes: Routes) -> dict[str, Row]:
    return {name: row for name, row in _HTTP.items() if subject_of(name).split()[1] in routes}


_WITHOUT_RAFT = _rows_of(ROUTES) | {
    # There is no session to prepare.
    "GET session/info/": get("session/info/00000000-0000-0000-0000-000000000000"),
    "GET session/list": get("session/list"),
    "GET session/node/": get("session/node/{node}"),
}
_WITH_RAFT = {
    f"{name}, {WITH_RAFT}": row
    for name, row in _rows_of(raft_kv.ROUTES).items()
    if name != "GET kv/, the top folders"  # it fails: the engine lists at most 4 MiB of keys
}


UNTIMED = dict.fromkeys(("PUT agent/leave", "RPC leave", "RPC gossip-leave"), "it ends the agent")
"""Why a subject has no row."""

ROWS = {
    name: row
    for name, row in sorted((_WITHOUT_RAFT | _WITH_RAFT | _ADMIN | _RPC | _DNS).items())
    if name not in UNTIMED
}

_ALL_OWN = "its answer is all that the agent has registered"
_EACH_OWN = "it looks at each service that the agent has registered"
_ITS_INSTANCES = "it changes each instance that the agent has registered"
_DOCTOR = "it counts the open files, and judges the services on nodes with a failing check"
GROWS = {
    "GET agent/checks": _ALL_OWN,
    "GET agent/services": _ALL_OWN,
    "GET agent/connect/ca/leaf/": _EACH_OWN,
    "GET agent/health/service/name/": _EACH_OWN,
    "PUT agent/service/register, a new sidecar": _EACH_OWN,
    "PUT agent/maintenance": _ITS_INSTANCES,
    "RPC tags": _ITS_INSTANCES,
    "GET agent/metrics": "it counts all instances by their health",
    "GET catalog/nodes": "its answer is all nodes",
    "GET catalog/services": "its answer is all services",
    "GET health/state/": "its answer is all checks",
    "GET kv/, the top folders": "it reads up to 1,024 keys of each folder",
    "GET gossip/doctor": _DOCTOR,
    "GET gossip/why": "it counts the open files, which the kernel lists one by one",
    "RPC gossip-doctor": _DOCTOR,
}
"""Why a request takes longer at a large agent."""

LONG = dict.fromkeys(("GET snapshot", "PUT snapshot"), "a snapshot has all keys")
"""Likewise, for the requests that take so long that each is made only once."""

_NOT_IN_CONSUL = re.compile(
    "^RPC| gossip/|connect/(calls|failed|ca/elsewhere)|XFR|page's tables"  # only we have these
    "|agent/metrics|coordinate/node/|PUT agent/(connect/auth|force-leave)|PTR, unknown"  # it fails
)


def is_in_consul(row: str) -> bool:
    """Whether a new Consul server answers this row as our agent does."""
    return not _NOT_IN_CONSUL.search(row)
