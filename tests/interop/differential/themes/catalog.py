"""What the services of agents and of external nodes share: their fields, and the lookups."""

from urllib.parse import quote

from ..accepted import Accepted
from ..steps import ADDRESSES, IDS, NODE_HOST, SERVICES, STATUSES, TAGS, Theme

SERVICE_TERMS = (
    *("{}Tags contains v1", "{}Tags is empty", "Blue not in {}Tags", "{}Port == 80", "{}Port != 0"),
    *("{}Meta.zone == a", '{}Meta.zone != ""', "{}Meta contains Tier", '{}Address == ""'),
    *('{}ID matches "^web"', "{}Weights.Passing == 5", '{}Kind == ""', '{}Kind != "connect-proxy"'),
    *("{}Connect.Native == false", '{}Proxy.DestinationServiceName != ""'),
)
NODE_TERMS = "{}Node == n1", "{}Meta.rack == a", '{}Address != "10.0.0.1"'
CHECK_TERMS = (
    "{}Status == passing",
    "{}Status != critical",
    '{}ServiceID == ""',
    "{}ServiceName == web",
)
EXPRESSIONS = "{}", "{}", "not {}", "{} and {}", "{} or {} and {}", "not ({} or {})"


class CatalogTheme(Theme):
    """nodes: the names that lookups ask for."""

    nodes = ()
    state_paths = (
        *("health/state/any", "catalog/nodes", "catalog/services"),
        *(f"health/service/{name}" for name in SERVICES),
    )

    def __init__(self, rng, options):
        super().__init__(rng, options)
        self.names = {}  # of services, by node and ID

    def service_fields(self):
        rng = self.rng
        weights = {"Passing": rng.choice([1, 5]), "Warning": rng.choice([0, 1, 2])}
        if self.includes(Accepted.HALF_WEIGHTS, 0.2):
            del weights["Warning"]
        return rng.some(
            Port=rng.choice([80, 443]),
            Address=rng.choice([*ADDRESSES, NODE_HOST]),
            Tags=rng.subset(TAGS),
            Meta=rng.some(zone=rng.choice(["a", "b", ""]), Tier="1"),
            Weights=weights,
        )

    def read(self):
        names = [self.rng.any_case(self.rng.choice(each)) for each in (SERVICES, TAGS, self.nodes)]
        return self._dns_query(*names) if self.rng.maybe(0.3) else self._http_query(*names)

    def _dns_query(self, service, tag, node):
        name = f"{service}.service"
        names = name, f"{name}.dc1", f"{tag}.{name}", f"_{service}._tcp.service"
        questions = [
            *(f"{each}.consul {kind}" for each in names for kind in ("A", "AAAA", "SRV")),
            *(f"{node}.node.consul {kind}" for kind in ("A", "AAAA")),
            "1.0.0.10.in-addr.arpa PTR",
        ]
        return f"DNS {self.rng.choice(questions)} {self.rng.choice(['udp', 'edns', 'edns', 'tcp'])}"

    def _http_query(self, service, tag, node):
        rng = self.rng
        tags = rng.choice([f"tag={tag}", f"tag={tag}&tag=v1"])
        meta = "node-meta=rack:a"
        entry_filter = self._filter(service="Service.", node="Node.", check="Checks.")
        routes = [
            *[(f"health/service/{service}", "passing", tags, meta, entry_filter)] * 2,
            (f"health/connect/{service}", "passing"),
            (f"catalog/service/{service}", tags, meta, self._filter(service="Service")),
            ("catalog/services", rng.choice([meta, self._filter(service="Service")])),
            ("catalog/nodes", meta, self._filter(node="")),
            (f"catalog/node/{node}", self._filter(service="")),
            (f"catalog/node-services/{node}", self._filter(service="")),
            (f"health/node/{node}", self._filter(check="")),
            (f"health/checks/{service}", meta, self._filter(check="")),
            (f"health/state/{rng.choice(STATUSES)}", meta, self._filter(check="")),
            ("agent/services", self._filter(service="")),
            ("agent/checks", self._filter(check="")),
            (f"agent/service/{rng.choice(IDS)}",),
            (f"agent/health/service/{rng.choice([f'name/{service}', f'id/{rng.choice(IDS)}'])}",),
        ]
        path, *parameters = rng.choice(routes)
        return f"{path}?{'&'.join(each for each in parameters if rng.maybe(0.35))}".rstrip("?")

    def _filter(self, **prefixes):
        """prefixes: for each kind of object in the response, what its selectors begin with."""
        kinds = {"service": SERVICE_TERMS, "node": NODE_TERMS, "check": CHECK_TERMS}
        terms = [term.format(prefix) for kind, prefix in prefixes.items() for term in kinds[kind]]
        return "filter=" + quote(self.rng.choice(EXPRESSIONS).format(*self.rng.choices(terms, k=3)))
