"""Which token and which local user may use which route. `test_access.py` tries all of them.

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

YES, NO = True, False

CHECK = {"Name": "disk", "TTL": "1h", "ServiceID": "db"}
CALL = {"Target": "db", "ClientCertURI": "spiffe://dc1.consul/ns/default/dc/dc1/svc/web"}
NAMES = "?source=web&destination=db"


class Row(NamedTuple):
    """Who may use a route, and a request for it.

    allowed: the tokens that are not denied. other_user, named_user: whether an agent without tokens
    serves any user, and one in `http_users`. rest: follows the route in the request.
    """

    method: str
    route: str
    allowed: frozenset[str]
    other_user: bool
    named_user: bool
    rest: str = ""
    body: object = None


ROWS = [
    Row("GET", "agent/checks", READ, YES, YES),
    Row("PUT", "agent/check/deregister/", OWNER, NO, YES, "service:db"),
    Row("PUT", "agent/check/fail/", OWNER, NO, YES, "service:db"),
    Row("PUT", "agent/check/pass/", OWNER, NO, YES, "service:db"),
    Row("PUT", "agent/check/register", OWNER, NO, YES, body=CHECK),
    Row("PUT", "agent/check/update/", OWNER, NO, YES, "service:db", {"Status": "passing"}),
    Row("PUT", "agent/check/warn/", OWNER, NO, YES, "service:db"),
    Row("POST", "agent/connect/authorize", FULL | SERVICES, NO, YES, body=CALL),
    Row("PUT", "agent/connect/authorize", FULL | SERVICES, NO, YES, body=CALL),
    Row("GET", "agent/connect/ca/leaf/", OWNER, NO, YES, "db"),
    Row("GET", "agent/connect/ca/roots", ALL, NO, YES),
    Row("PUT", "agent/connect/calls/", OWNER, NO, YES, "db", []),
    Row("GET", "agent/connect/failed", ALL, NO, YES),
    Row("PUT", "agent/force-leave/", FULL, NO, YES, "nobody"),
    Row("GET", "agent/health/service/id/", READ, YES, YES, "db"),
    Row("GET", "agent/health/service/name/", READ, YES, YES, "db"),
    Row("PUT", "agent/join/", FULL, NO, YES, "{address}"),
    Row("PUT", "agent/leave", FULL, NO, YES),
    Row("PUT", "agent/maintenance", FULL, NO, YES, "?enable=false"),
    Row("GET", "agent/members", GATEWAY, YES, YES),
    Row("GET", "agent/metrics", READ, YES, YES),
    Row("PUT", "agent/reload", FULL, NO, YES),
    Row("GET", "agent/self", ALL, YES, YES),
    Row("GET", "agent/service/", ALL, YES, YES, "db"),
    Row("PUT", "agent/service/deregister/", OWNER, NO, YES, "db"),
    Row("PUT", "agent/service/maintenance/", OWNER, NO, YES, "db?enable=false"),
    Row("PUT", "agent/service/register", OWNER, NO, YES, body={"Name": "db"}),
    Row("GET", "agent/services", ALL, YES, YES),
    Row("GET", "catalog/connect/", ALL, YES, YES, "db"),
    Row("GET", "catalog/datacenters", GATEWAY, YES, YES),
    Row("PUT", "catalog/deregister", FULL, NO, YES, body={"Node": "x"}),
    Row("GET", "catalog/node-services/", READ, YES, YES, "a"),
    Row("GET", "catalog/node/", READ, YES, YES, "a"),
    Row("GET", "catalog/nodes", READ, YES, YES),
    Row("PUT", "catalog/register", FULL, NO, YES, body={"Node": "x", "Address": "127.0.0.9"}),
    Row("GET", "catalog/service/", READ, YES, YES, "db"),
    Row("GET", "catalog/services", READ, YES, YES),
    Row("PUT", "config", FULL, NO, YES, body={"Kind": "service-intentions", "Name": "db"}),
    Row("GET", "config/service-intentions", READ, NO, YES),
    Row("DELETE", "config/service-intentions/", FULL, NO, YES, "db"),
    Row("GET", "config/service-intentions/", READ, NO, YES, "db"),
    Row("GET", "connect/ca/configuration", READ, NO, YES),
    Row("GET", "connect/ca/elsewhere", READ, NO, YES),
    Row("GET", "connect/ca/roots", ALL, NO, YES),
    Row("GET", "connect/intentions", ALL, NO, YES),
    Row("POST", "connect/intentions", FULL, NO, YES, body={}),
    Row("DELETE", "connect/intentions/", FULL, NO, YES, "an-id"),
    Row("GET", "connect/intentions/", ALL, NO, YES, "an-id"),
    Row("PUT", "connect/intentions/", FULL, NO, YES, "an-id", {}),
    Row("GET", "connect/intentions/check", ALL, NO, YES, NAMES),
    Row("DELETE", "connect/intentions/exact", FULL, NO, YES, NAMES),
    Row("GET", "connect/intentions/exact", ALL, NO, YES, NAMES),
    Row("PUT", "connect/intentions/exact", FULL, NO, YES, NAMES, {"Action": "allow"}),
    Row("GET", "connect/intentions/match", ALL, NO, YES, "?by=destination&name=db"),
    Row("GET", "coordinate/datacenters", READ, YES, YES),
    Row("GET", "coordinate/node/", READ, YES, YES, "a"),
    Row("GET", "coordinate/nodes", READ, YES, YES),
    Row("PUT", "event/fire/", FULL, NO, YES, "deploy"),
    Row("GET", "event/list", READ, NO, YES),
    Row("GET", "gossip/", READ, NO, YES, "members"),
    Row("PUT", "gossip/", FULL, NO, YES, "maintain", {"enable": False}),
    Row("GET", "gossip/page", READ, NO, YES, "?read=apps::&read=value::shop/color"),
    Row("GET", "health/checks/", ALL, YES, YES, "db"),
    Row("GET", "health/connect/", ALL, YES, YES, "db"),
    Row("GET", "health/node/", ALL, YES, YES, "a"),
    Row("GET", "health/service/", ALL, YES, YES, "db"),
    Row("GET", "health/state/", ALL, YES, YES, "any"),
    Row("DELETE", "kv/", WRITER, NO, YES, "shop/color"),
    Row("GET", "kv/", READ | GRANTED, NO, YES, "shop/color"),
    Row("PUT", "kv/", WRITER, NO, YES, "shop/color", b"red"),
    Row("DELETE", "operator/keyring", FULL, NO, NO, body={}),
    Row("GET", "operator/keyring", FULL, NO, NO),
    Row("POST", "operator/keyring", FULL, NO, NO, body={}),
    Row("PUT", "operator/keyring", FULL, NO, NO, body={}),
    Row("GET", "operator/raft/configuration", FULL, NO, YES),
    Row("PUT", "session/create", WRITER, NO, YES),
    Row("PUT", "session/destroy/", WRITER, NO, YES, "{session}"),
    Row("GET", "session/info/", READ | GRANTED, NO, YES, "{session}"),
    Row("GET", "session/list", READ, NO, YES),
    Row("GET", "session/node/", READ, NO, YES, "a"),
    Row("PUT", "session/renew/", WRITER, NO, YES, "{session}"),
    Row("GET", "snapshot", READ, NO, YES),
    Row("PUT", "snapshot", FULL, NO, YES, body=b"no snapshot"),
    Row("GET", "status/leader", READ | GRANTED, YES, YES),
    Row("GET", "status/peers", READ, YES, YES),
    Row("PUT", "txn", FULL | GRANTED, NO, YES, body=[{"KV": {"Verb": "get-tree", "Key": "shop/"}}]),
]
