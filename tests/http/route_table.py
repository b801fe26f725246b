"""Which token may use which route. `test_access.py` tries each row with each token.

`auth.py` decides by prefix, so a new route inherits the rights of its neighbors. A row makes that a
decision. Each request acts on the service `db`, or on a key in the folder `shop/`. The services
`reader` and `writer` have grants for that folder, and the session is the writer's.
"""

from typing import NamedTuple

FULL = frozenset({"full"})
READ = FULL | {"read"}
OWNER = FULL | {"db"}
GRANTED = frozenset({"reader", "writer"})
WRITER = FULL | {"writer"}
SERVICES = GRANTED | {"db", "web", "mesh-gateway"}
ALL = READ | SERVICES
GATEWAY = READ | {"mesh-gateway"}

CHECK = {"Name": "disk", "TTL": "1h", "ServiceID": "db"}
CALL = {"Target": "db", "ClientCertURI": "spiffe://dc1.consul/ns/default/dc/dc1/svc/web"}
NAMES = "?source=web&destination=db"


class Row(NamedTuple):
    """allowed: the tokens that are not denied. rest: follows the route in the request."""

    method: str
    route: str
    allowed: frozenset[str]
    rest: str = ""
    body: object = None


ROWS = [
    Row("GET", "agent/checks", READ),
    Row("PUT", "agent/check/deregister/", OWNER, "service:db"),
    Row("PUT", "agent/check/fail/", OWNER, "service:db"),
    Row("PUT", "agent/check/pass/", OWNER, "service:db"),
    Row("PUT", "agent/check/register", OWNER, body=CHECK),
    Row("PUT", "agent/check/update/", OWNER, "service:db", {"Status": "passing"}),
    Row("PUT", "agent/check/warn/", OWNER, "service:db"),
    Row("POST", "agent/connect/authorize", FULL | SERVICES, body=CALL),
    Row("PUT", "agent/connect/authorize", FULL | SERVICES, body=CALL),
    Row("GET", "agent/connect/ca/leaf/", OWNER, "db"),
    Row("GET", "agent/connect/ca/roots", ALL),
    Row("PUT", "agent/connect/calls/", OWNER, "db", []),
    Row("GET", "agent/connect/failed", ALL),
    Row("PUT", "agent/force-leave/", FULL, "nobody"),
    Row("GET", "agent/health/service/id/", READ, "db"),
    Row("GET", "agent/health/service/name/", READ, "db"),
    Row("PUT", "agent/join/", FULL, "{address}"),
    Row("PUT", "agent/leave", FULL),
    Row("PUT", "agent/maintenance", FULL, "?enable=false"),
    Row("GET", "agent/members", GATEWAY),
    Row("GET", "agent/metrics", READ),
    Row("PUT", "agent/reload", FULL),
    Row("GET", "agent/self", ALL),
    Row("GET", "agent/service/", ALL, "db"),
    Row("PUT", "agent/service/deregister/", OWNER, "db"),
    Row("PUT", "agent/service/maintenance/", OWNER, "db?enable=false"),
    Row("PUT", "agent/service/register", OWNER, body={"Name": "db"}),
    Row("GET", "agent/services", ALL),
    Row("GET", "catalog/connect/", ALL, "db"),
    Row("GET", "catalog/datacenters", GATEWAY),
    Row("PUT", "catalog/deregister", FULL, body={"Node": "x"}),
    Row("GET", "catalog/node-services/", READ, "a"),
    Row("GET", "catalog/node/", READ, "a"),
    Row("GET", "catalog/nodes", READ),
    Row("PUT", "catalog/register", FULL, body={"Node": "x", "Address": "127.0.0.9"}),
    Row("GET", "catalog/service/", READ, "db"),
    Row("GET", "catalog/services", READ),
    Row("PUT", "config", FULL, body={"Kind": "service-intentions", "Name": "db"}),
    Row("GET", "config/service-intentions", READ),
    Row("DELETE", "config/service-intentions/", FULL, "db"),
    Row("GET", "config/service-intentions/", READ, "db"),
    Row("GET", "connect/ca/configuration", READ),
    Row("GET", "connect/ca/elsewhere", READ),
    Row("GET", "connect/ca/roots", ALL),
    Row("GET", "connect/intentions", ALL),
    Row("POST", "connect/intentions", FULL, body={}),
    Row("DELETE", "connect/intentions/", FULL, "an-id"),
    Row("GET", "connect/intentions/", ALL, "an-id"),
    Row("PUT", "connect/intentions/", FULL, "an-id", {}),
    Row("GET", "connect/intentions/check", ALL, NAMES),
    Row("DELETE", "connect/intentions/exact", FULL, NAMES),
    Row("GET", "connect/intentions/exact", ALL, NAMES),
    Row("PUT", "connect/intentions/exact", FULL, NAMES, {"Action": "allow"}),
    Row("GET", "connect/intentions/match", ALL, "?by=destination&name=db"),
    Row("GET", "coordinate/datacenters", READ),
    Row("GET", "coordinate/node/", READ, "a"),
    Row("GET", "coordinate/nodes", READ),
    Row("PUT", "event/fire/", FULL, "deploy"),
    Row("GET", "event/list", READ),
    Row("GET", "gossip/", READ, "members"),
    Row("PUT", "gossip/", FULL, "maintain", {"enable": False}),
    Row("GET", "gossip/page", READ, "?read=apps::&read=value::shop/color"),
    Row("GET", "health/checks/", ALL, "db"),
    Row("GET", "health/connect/", ALL, "db"),
    Row("GET", "health/node/", ALL, "a"),
    Row("GET", "health/service/", ALL, "db"),
    Row("GET", "health/state/", ALL, "any"),
    Row("DELETE", "kv/", WRITER, "shop/color"),
    Row("GET", "kv/", READ | GRANTED, "shop/color"),
    Row("PUT", "kv/", WRITER, "shop/color", b"red"),
    Row("DELETE", "operator/keyring", FULL, body={}),
    Row("GET", "operator/keyring", FULL),
    Row("POST", "operator/keyring", FULL, body={}),
    Row("PUT", "operator/keyring", FULL, body={}),
    Row("GET", "operator/raft/configuration", FULL),
    Row("PUT", "session/create", WRITER),
    Row("PUT", "session/destroy/", WRITER, "{session}"),
    Row("GET", "session/info/", READ | GRANTED, "{session}"),
    Row("GET", "session/list", READ),
    Row("GET", "session/node/", READ, "a"),
    Row("PUT", "session/renew/", WRITER, "{session}"),
    Row("GET", "snapshot", READ),
    Row("PUT", "snapshot", FULL, body=b"no snapshot"),
    Row("GET", "status/leader", READ | GRANTED),
    Row("GET", "status/peers", READ),
    Row("PUT", "txn", FULL | GRANTED, body=[{"KV": {"Verb": "get-tree", "Key": "shop/"}}]),
]
