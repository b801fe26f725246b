"""Which rule decides about a call."""

import itertools
import random

import pytest

from gossip._tls.intention_match import match_intention, would_stop_a_call
from gossip._tls.spiffe import ServiceName
from gossip.catalog import Intention


@pytest.mark.parametrize(
    ("rules", "here", "london"),
    [
        ("allow web db", True, None),
        ("allow * db", True, None),
        ("allow web.london db", None, True),
        ("allow *.London db", None, True),
        ("deny web db", False, False),
        ("deny web.dc1 db", False, None),
        ("deny web db, allow web.london db", False, True),
        ("deny * db, allow web db", True, False),
        ("allow web *, deny * db", False, False),
        ("allow web db, deny WEB Db", False, False),
        ("deny webs db, deny web dbs, deny web.paris db", None, None),
    ],
)
def test_a_rule_names_service_and_datacentre(rules, here, london):
    words = (each.split() for each in rules.split(","))
    given = [Intention(source, to, action == "allow") for action, source, to in words]
    for datacenter, allowed in (("dc1", here), ("london", london)):
        for order in (given, given[::-1]):
            found = match_intention(order, ServiceName("web", datacenter), "DB", "DC1")
            assert (found and found.allowed) is allowed


def test_a_denial_would_stop_a_call_exactly_if_it_changes_the_decision_about_one():
    sources = "*", "web", "Job", "web.london", "*.london", "job.dc1", "*.dc1"
    pairs = [*itertools.product(sources, ("*", "db", "Cache"))]
    callers = [*map(ServiceName._make, itertools.product(("web", "job", "x"), ("dc1", "london")))]
    calls = [*itertools.product(callers, ("db", "cache", "y"))]

    def allowed_calls(rules):
        found = {call: match_intention(rules, *call, "dc1") for call in calls}
        return {call for call, rule in found.items() if rule and rule.allowed}

    rng = random.Random(1)
    for _ in range(1000):
        rules = [Intention(*each, rng.random() < 0.7) for each in rng.sample(pairs, 3)]
        denial = Intention(*rng.choice(pairs), False)
        has_effect = allowed_calls(rules) != allowed_calls([*rules, denial])
        assert would_stop_a_call(denial, rules, "dc1") == has_effect, (denial, rules)
