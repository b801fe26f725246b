"""Two questions for each route and command that changes something. `test_write_tables.py` tries the
rows, and fails for a route or a command that lacks one.

A row's name is a method and a route, `PUT gossip/` and an admin command, `rpc` and a command of
Serf's RPC, or `gossip` and a subcommand. Requests go to an agent that has had those of `SETUP`.
"""

from typing import NamedTuple

from gossip.catalog import consul_schema as schemas
from gossip.catalog.intention_config_entries import _ENTRY
from gossip.servers.http.endpoints.intentions import _id
from tests.support.snapshots import key, snapshot

RULE, RULE_ID = "?source=web&destination=db", _id("web", "db")
NODE = {"Node": "x", "Address": "127.0.0.9"}
CHECK = {"Name": "new", "TTL": "1h"}
SOURCES = [{"Name": "job", "Action": "deny"}]
ENTRY = {"Kind": "service-intentions", "Name": "db", "Sources": SOURCES}

SETUP = [
    ("kv/old", b"1"),
    ("catalog/register", NODE),
    (f"connect/intentions/exact{RULE}", {"Action": "allow"}),
    ("agent/service/register", {"Name": "db", "Check": {"TTL": "1h", "CheckID": "up"}}),
    ("agent/check/warn/up", b""),
]


class Saved(NamedTuple):
    """Nothing is lost. An agent without `data_dir` refuses it, and a failed disk gives an error.

    rest: follows the route in the request.
    """

    rest: str = ""
    body: object = b""


class Status(Saved):
    """The status of a check outlasts a kill, unless its TTL has ended. Its output may be lost, and
    the report is never refused, since the next one replaces it."""


class Like(NamedTuple):
    """A command that sends the requests of these rows."""

    rows: tuple[str, ...]


def like(*rows):
    return Like(rows)


READS = None
"""It changes nothing at an agent."""

BY_RAFT = "nothing: a majority has it on disk; tests/interop/test_history.py kills the agents"
EVENT = "the event, if it has reached no member: events are delivered at most once"
KEYS = "nothing with `keyring_file`, which each member writes before it answers; else the change"
JOINED = "nothing that matters: the members know each other, and the agent joins them again"
REMOVED = "the removal, if it has reached no member; the failed member then stays listed"
LEFT = "the leave, if it has reached no member; the others then see a failure"
RELOADED = "nothing: the next start reads the same files"
OWN_FILES = "it needs no agent, and writes its own files before it exits"

LOST_AFTER_A_KILL = {
    "PUT kv/": Saved("old", b"2"),
    "DELETE kv/": Saved("old"),
    "PUT catalog/register": Saved(body=NODE | {"Service": {"Service": "cache"}}),
    "PUT catalog/deregister": Saved(body={"Node": "x"}),
    "POST connect/intentions": Saved(
        body={"SourceName": "job", "DestinationName": "db", "Action": "deny"}
    ),
    "PUT connect/intentions/exact": Saved(RULE, {"Action": "deny"}),
    "DELETE connect/intentions/exact": Saved(RULE),
    "PUT connect/intentions/": Saved(RULE_ID, {"Action": "deny"}),
    "DELETE connect/intentions/": Saved(RULE_ID),
    "PUT config": Saved(body=ENTRY),
    "DELETE config/service-intentions/": Saved("db"),
    "PUT snapshot": Saved(body=snapshot(key("new"))),
    "PUT agent/service/register": Saved(body={"Name": "web"}),
    "PUT agent/service/deregister/": Saved("db"),
    "PUT agent/service/maintenance/": Saved("db?enable=true"),
    "PUT agent/maintenance": Saved("?enable=true"),
    "PUT agent/check/register": Saved(body=CHECK),
    "PUT agent/check/deregister/": Saved("up"),
    "PUT gossip/kv-put": Saved(body={"key": "new", "value": "MQ=="}),
    "PUT gossip/kv-delete": Saved(body={"key": "old"}),
    "PUT gossip/maintain": Saved(body={"id": "db"}),
    "PUT agent/check/pass/": Status("up"),
    "PUT agent/check/fail/": Status("up"),
    "PUT agent/check/update/": Status("up", {"Status": "passing"}),
    "PUT agent/check/warn/": like("PUT agent/check/pass/"),
    "PUT agent/connect/calls/": "the counts of calls, which are statistics in memory",
    "PUT event/fire/": EVENT,
    "PUT agent/join/": JOINED,
    "PUT agent/force-leave/": REMOVED,
    "PUT agent/leave": LEFT,
    **dict.fromkeys(("PUT agent/reload", "PUT gossip/reload"), RELOADED),
    **{f"{method} operator/keyring": KEYS for method in ("POST", "PUT", "DELETE")},
    **dict.fromkeys(("PUT txn", "PUT session/create", "PUT session/destroy/"), BY_RAFT),
    "PUT session/renew/": "nothing: a new leader begins each TTL anew",
    **dict.fromkeys(("PUT agent/connect/authorize", "POST agent/connect/authorize"), READS),
    # Serf's RPC.
    **dict.fromkeys(("rpc event", "rpc query", "rpc respond"), EVENT),
    "rpc join": JOINED,
    "rpc force-leave": REMOVED,
    **dict.fromkeys(("rpc leave", "rpc gossip-leave"), LEFT),
    "rpc tags": "nothing with `tags_file`, which it writes first; else the change, as in Serf",
    **{f"rpc {verb}-key": KEYS for verb in ("install", "use", "remove")},
    "rpc gossip-ask": like(
        "PUT gossip/kv-put", "PUT gossip/kv-delete", "PUT gossip/maintain", "PUT gossip/reload"
    ),
    **{
        f"rpc {name}": READS
        for name in (
            *("handshake", "auth", "members", "members-filtered", "stream", "monitor", "stop"),
            *("list-keys", "stats", "get-coordinate", "gossip-members", "gossip-stats"),
            *("gossip-keys", "gossip-doctor", "gossip-why", "gossip-events"),
        )
    },
    # The command line.
    **dict.fromkeys(("gossip kv put", "gossip kv import"), like("PUT gossip/kv-put")),
    "gossip kv delete": like("PUT gossip/kv-delete"),
    "gossip maint": like("PUT gossip/maintain"),
    "gossip reload": like("PUT gossip/reload"),
    "gossip intention create": like("PUT connect/intentions/exact"),
    "gossip intention delete": like("DELETE connect/intentions/exact"),
    "gossip snapshot restore": like("PUT snapshot"),
    "gossip connect": like("PUT agent/service/register", "PUT agent/connect/calls/"),
    "gossip keys": like("rpc install-key", "rpc use-key", "rpc remove-key"),
    **{
        f"gossip {name}": like(f"rpc {name}")
        for name in ("join", "leave", "force-leave", "event", "query", "tags")
    },
    **{
        f"gossip {name}": OWN_FILES
        for name in ("recover", "store backup", "store copy", "store create", "store delete")
    },
    **{
        f"gossip {name}": READS
        for name in (
            *("demo", "agent", "validate", "keygen", "decode", "members", "app", "services"),
            *("kv export", "kv get", "kv list", "watch", "intention check", "intention list"),
            *("why", "doctor", "top", "snapshot save", "store list", "rtt", "info"),
            *("reachability", "monitor"),
        )
    },
}


class Ignored(NamedTuple):
    """schema: that of the body. fields: those of it, at any depth, that only log a warning.
    refused: queries or further fields that would be ignored, and so fail the row's request above.
    note: what else is ignored."""

    schema: object = None
    fields: str = ""
    refused: tuple[str | dict[str, object], ...] = ()
    note: str = ""


NOTHING = Ignored()
OF_CHECKS = "Token ProxyHTTP ProxyGRPC ExposedPort OutputMaxSize Shell"
OF_PROXIES = (
    "MeshGateway CentrallyConfigured Mode TransparentProxy Expose AccessLogs EnvoyExtensions "
    "MutualTLSMode"
)
INTENTION = Ignored(schemas.INTENTION, "DefaultAddr DefaultPort", ({"Permissions": [{}]},))
MAINTENANCE = Ignored(note="`reason` when the maintenance ends")
KEYRING = Ignored(schemas.KEY, "RelayFactor Token")

# Each route also ignores query parameters that Consul does not know for it, and the fields that
# only responses have, such as `ModifyIndex`. Each refuses namespaces and partitions.
IGNORED_PARTS = {
    "PUT kv/": Ignored(refused=("cas=0", "acquire=a", "release=a")),  # without Raft
    "DELETE kv/": Ignored(refused=("cas=1",)),
    "PUT catalog/register": Ignored(
        schemas.REGISTRATION,
        "Token WriteRequest ID TaggedAddresses Locality EnableTagOverride Interval Timeout "
        "ExposedPort",
        ({"Check": {"Name": "up", "Node": "y"}}, {"Service": {"Service": "a", "Kind": "b"}}),
    ),
    "PUT catalog/deregister": Ignored(
        schemas.DEREGISTRATION, "Token WriteRequest", note="`Address`, as in Consul"
    ),
    "POST connect/intentions": INTENTION,
    "PUT connect/intentions/exact": INTENTION._replace(note="the names in the body, as in Consul"),
    "PUT connect/intentions/": INTENTION._replace(refused=({"SourceName": "other"},)),
    "PUT config": Ignored(_ENTRY, "Meta", ("cas=1", {"JWT": {"a": 1}})),
    "DELETE config/service-intentions/": Ignored(refused=("cas=1",)),
    "PUT agent/service/register": Ignored(
        schemas.SERVICE,
        f"EnableTagOverride Locality {OF_CHECKS} {OF_PROXIES}",
        ({"SocketPath": "/a"}, {"Check": {"TCP": "a:1", "Interval": "1h", "TCPUseTLS": True}}),
        "the `Config` of a proxy is only stored",
    ),
    "PUT agent/check/register": Ignored(schemas.CHECK, OF_CHECKS, ({"OSService": "a"},)),
    "PUT agent/check/update/": Ignored(schemas.CHECK_UPDATE, refused=({"Notes": "a"},)),
    "PUT session/create": Ignored(schemas.SESSION, note="`ID`: the agent chooses it"),
    "PUT txn": Ignored(schemas.OPERATION, note="`stale`: a transaction always asks the leader"),
    **{f"{method} operator/keyring": KEYRING for method in ("POST", "PUT", "DELETE")},
    **dict.fromkeys(("PUT agent/maintenance", "PUT agent/service/maintenance/"), MAINTENANCE),
    "PUT gossip/maintain": MAINTENANCE._replace(refused=({"service": "db"},)),
    "PUT gossip/kv-put": Ignored(refused=({"cas": 1},)),
    "PUT gossip/kv-delete": Ignored(refused=({"cas": 1},)),
    "PUT snapshot": Ignored(note="the body with `from=pool`; the sessions, without Raft"),
    **dict.fromkeys(
        (
            *("DELETE connect/intentions/exact", "DELETE connect/intentions/"),
            *("PUT agent/service/deregister/", "PUT agent/check/deregister/"),
            *("PUT agent/check/pass/", "PUT agent/check/warn/", "PUT agent/check/fail/"),
            *("PUT agent/connect/calls/", "PUT event/fire/", "PUT agent/leave"),
            *("PUT agent/join/", "PUT agent/force-leave/"),  # both refuse `wan`
            *("PUT session/destroy/", "PUT session/renew/"),
        ),
        NOTHING,
    ),
    **dict.fromkeys(
        ("PUT agent/reload", "PUT gossip/reload"),
        Ignored(note="what `gossip validate` warns of, such as settings of Consul's servers"),
    ),
    **{
        f"rpc {name}": Ignored(note="fields that Serf does not know, as in Serf")
        for name in (
            *("event", "query", "respond", "join", "force-leave", "leave", "tags"),
            "gossip-leave",
            *("install-key", "use-key", "remove-key"),
        )
    },
    **{
        f"gossip {name}": NOTHING
        for name in ("recover", "store backup", "store copy", "store create", "store delete")
    },
}
