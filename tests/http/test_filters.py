"""Filters of Consul's API, over an answer as clients get it."""

import random
from contextlib import suppress
from dataclasses import replace

import pytest

from gossip.catalog import Check, Health, Host, Instance, Service
from gossip.servers.http import serializers
from gossip.servers.http.filters import apply_filter
from gossip.servers.http.params import HTTPError

HOST = Host("a", "10.0.0.1", 7946, {"zone": "1", "a key": "b"})
WEB = Service("web", "web-1", 80, tags=("v1", "blue"), meta={"team": "x"}, weights=(5, 1))
CHECKS = (*HOST.own_checks, Check("c", "works", Health.CRITICAL, type="ttl", service_id="web-1"))
ENTRY = serializers.entry(Instance(WEB, HOST, CHECKS), "dc1", 7)


@pytest.mark.parametrize(
    "expression",
    [
        'Service.Service == "web"',
        "Service.Service==web and Service.Port == 80",
        "Service.Port != 81",
        "Service.EnableTagOverride == false",
        "Service.Weights.Passing == 5",
        'Service.Kind == "" and Service.Connect.Native == false',
        'Service.Proxy.LocalServicePort == 0 and not Service.Proxy.DestinationServiceName != ""',
        'Service.Meta.missing != "" and Service.TaggedAddresses.missing.Port != 0',
        'Node.Meta.zone == "1" and Node.Meta["a key"] == `b`',
        '"v1" in Service.Tags and "v2" not in Service.Tags',
        "Service.Tags contains blue and Service.Tags not contains red",
        "we in Service.Service",
        "team in Service.Meta",
        "Service.Address is empty and Service.Tags is not empty",
        'Service.ID matches "^web-[0-9]+$" and Service.ID not matches "^db"',
        'Checks.Status == "critical" and Checks.Status == "passing"',
        'not Checks.Name == "other"',
        "Node.Meta.missing != 1 and not Node.Meta.missing == 1 and Node.Meta.missing is empty",
        '"" not in Node.Meta.missing and Node.Meta.missing not matches ""',
        "Service.Port == 1 and Service.Port == 2 or Service.Port == 80",
        "not (Service.Port == 80 and (Service.Port == 81 or Service.Port == 82))",
        'Node.Node == "\\u0061"',
        "(" * 29 + "Service.Port == 80" + ")" * 29,
    ],
)
def test_an_instance_that_a_filter_describes_is_chosen(expression):
    assert apply_filter([ENTRY], expression, serializers.ENTRY) == [ENTRY]
    assert apply_filter([ENTRY], f"not ({expression})", serializers.ENTRY) == []


@pytest.mark.parametrize(
    ("expression", "said"),
    [
        (" ", "cannot be read"),
        ("Service.Port", "or matches is expected, not ''"),
        ("Service.Port > 5", "or matches is expected, not '>'"),
        ("Service.Port ==", "missing at its end"),
        ("Service.Port == 80 80", "'80' is not expected"),
        ("(Service.Port == 80", r"'\)' is expected"),
        ("Service.Port = 80", "cannot be read"),
        ('Service.Service == "web', "cannot be read"),
        ('Service.Service == "\\x"', "escape"),
        ("Service.Port == web", "not a number"),
        ("Service.EnableTagOverride == 2", "true or false"),
        ("Service.Colour == 1", "no field 'Service.Colour'; there are ID, "),
        ("Service.Port.x == 1", "no field"),
        ('"Service" == 1', "name of a field"),
        ("Service.Tags == v1", "`in`"),
        ("80 in Service.Port", "lists of strings"),
        ("a in Checks", "lists of strings"),
        ("Service.Port is empty", "only strings"),
        ("Service.Weights is empty", "only strings"),
        ("Service.Port matches 8", "for strings"),
        ('Service.ID matches "("', "not a valid RE2 pattern"),
        ("not " * 33 + "Service.Port == 80", "32 levels"),
    ],
)
def test_a_filter_that_cannot_be_used_is_refused_also_for_an_empty_answer(expression, said):
    with pytest.raises(HTTPError, match=said) as refused:
        apply_filter([], expression, serializers.ENTRY)
    assert refused.value.status == 400


@pytest.mark.parametrize("each", ["Service.Port == 80", "not (Service.Port != 80)"])
def test_only_what_is_within_another_is_a_level(each):
    for word in (" or ", " and "):
        assert apply_filter([], word.join([each] * 40), serializers.ENTRY) == []


def test_patterns_need_an_engine_that_takes_linear_time(monkeypatch):
    monkeypatch.setattr("gossip._util.regex.load_re2", lambda: None)
    with pytest.raises(HTTPError, match="google-re2") as refused:
        apply_filter([], 'Service.ID matches "a"', serializers.ENTRY)
    assert refused.value.status == 501


@pytest.mark.slow
def test_any_text_is_a_filter_or_refused():
    random.seed(7)
    words = (
        *("Service.Port", "Service.Tags", "Service.Meta", "Checks.Status", "Node", "80", '"v1"'),
        *("and", "or", "not", "in", "is", "empty", "contains", "matches", "==", "!=", "(", ")"),
        *("[", "]", "`", '"', "\\", ".", "\0", "\udcff", "é"),
    )
    used = 0
    for _ in range(20_000):
        text = " ".join(random.choices(words, k=random.randint(1, 6)))
        with suppress(HTTPError):
            assert apply_filter([ENTRY], text, serializers.ENTRY) in ([], [ENTRY])
            used += 1
    assert used > 20


def test_filters_know_the_fields_that_answers_have():
    def known(answer, fields):
        assert answer.keys() - {"CreateIndex", "ModifyIndex", "Definition"} == fields.keys()

    known(ENTRY, serializers.ENTRY)
    known(ENTRY["Node"], serializers.NODE)
    # Other services lack the fields for calls, and TaggedAddresses.
    native = replace(WEB, native=True, tagged_addresses={"lan": ("10.0.0.7", 80)})
    known(serializers.service(native), serializers.SERVICE)
    known(ENTRY["Checks"][0], serializers.CHECK)
    known(serializers.row(Instance(native, HOST, CHECKS), "dc1", 7), serializers.ROW)
