"""The gate of `python -m bench.routing` judges outcomes rightly."""

import pytest

from bench.routing import clients, results
from bench.routing.faults import OF_ONE_SERVER, Request

GET, POST = (Request(5.0, method, 0.05, "") for method in ("GET", "POST"))
GOOD = results.Outcome(GET, 0.06, "", 1)


def measured(*outcomes):
    """For each client, 1,200 requests over the faults of one server, with these among them."""
    found = {it: dict.fromkeys(clients.NAMES, [GOOD] * 100) for it in [*OF_ONE_SERVER, "busy"]}
    found["kill"] = {it: [*outcomes, *[GOOD] * (100 - len(outcomes))] for it in clients.NAMES}
    return found


def failed(found):
    lines = results.failures(found, ["nginx", "httpx", "httpx-tuned"])
    return [line.split()[1].removesuffix(":") for line in lines]


@pytest.mark.parametrize("bad", [GOOD._replace(seconds=1.1), GOOD._replace(error="503")])
def test_an_adapter_fails_above_its_share_of_bad_requests(bad):
    assert failed(measured(*[bad] * 2)) == []
    assert failed(measured(*[bad] * 3)) == ["httpx-tuned"]
    assert failed(measured(*[bad] * 5)) == ["httpx", "httpx-tuned"]


def test_only_a_get_may_run_twice():
    assert failed(measured(GOOD._replace(runs=2))) == []
    assert failed(measured(GOOD._replace(request=POST, runs=2))) == ["httpx", "httpx-tuned"]


def test_the_table_of_the_recipe_has_a_column_for_each_client():
    head, _, first, *_ = results.recipe_table(measured(*[GOOD._replace(seconds=2)] * 3)).split("\n")
    assert head.startswith("|  | `pick` | HAProxy | nginx | httpx |")
    assert first == "| bad requests, defaults |" + " 0.25 % |" * 7


def test_mixed_requests_have_a_gate_of_their_own():
    one, two = (measured(*[GOOD._replace(error="503")] * count)["kill"] for count in (1, 2))
    assert failed(measured() | {"mixed": one}) == []
    assert failed(measured() | {"mixed": two}) == ["httpx", "httpx-tuned"]
