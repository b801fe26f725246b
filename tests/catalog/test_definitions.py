"""What clients of Consul send, as checks of ours. Nothing here is called."""

import random

import pytest

import gossip
from gossip.catalog import GRPC, HTTP, PID, TCP, TTL, UDP, Alias, H2Ping, Script
from gossip.catalog.check_types import validate_check
from gossip.catalog.parse_definitions import parse_check, parse_service
from gossip.catalog.schema_validation import Dialect, Severity
from tests.support.catalog_nodes import services


def read(scripts=False, **sent):
    """The check of a request that has no fault."""
    found, faults = parse_service({"Name": "web", "Check": sent}, scripts=scripts)
    assert faults == []
    [kind] = found["check"]
    return kind


def faults_of(definition, dialect=Dialect.REQUEST, read=parse_service):
    return [(fault.severity, fault.path, str(fault)) for fault in read(definition, dialect)[1]]


def test_an_http_check_has_what_its_registration_says():
    sent = {
        "HTTP": "http://127.0.0.1:9000/health",
        "Method": "POST",
        "Header": {"Accept": ["text/html", "text/plain"]},
        "Body": "ping",
        "Interval": "2s",
        "Timeout": "500ms",
        "TLSSkipVerify": True,
        "Status": "passing",
        "SuccessBeforePassing": 3,
        "failures_before_critical": 2,
    }
    assert read(**sent) == HTTP(
        "http://127.0.0.1:9000/health",
        method="POST",
        headers={"Accept": "text/html, text/plain"},
        body="ping",
        interval=2.0,
        timeout=0.5,
        verify=False,
        status="passing",
        success_before_passing=3,
        failures_before_critical=2,
    )


def test_the_other_kinds():
    assert read(UDP="127.0.0.1:53", Interval="1s") == UDP("127.0.0.1:53", interval=1.0)
    sent = {"H2PING": "127.0.0.1:443", "TLSServerName": "a", "Interval": "1s"}
    assert read(**sent) == H2Ping("127.0.0.1:443", server_name="a", interval=1.0)
    assert read(TCP="127.0.0.1:5432", Interval="10ms") == TCP("127.0.0.1:5432", interval=1.0)
    assert read(GRPC="127.0.0.1:1/a/b", GRPCUseTLS=True, Interval="1s") == GRPC(
        "127.0.0.1:1", service="a/b", tls=True, interval=1.0
    )
    assert read(scripts=True, args=["/bin/true"], interval="5s") == Script(
        ["/bin/true"], interval=5.0, timeout=30.0
    )
    assert read(AliasService="db", AliasNode="b") == Alias("db", node="b")
    assert read(TTL="5s", DeregisterCriticalServiceAfter="0s") == TTL(5.0)  # never


@pytest.mark.parametrize(
    ("sent", "said"),
    [
        ({"HTTP": "http://127.0.0.1/"}, "needs an Interval"),
        ({"HTTP": "http://127.0.0.1/", "Interval": "1s", "Header": {"a": "b"}}, "Check.Header"),
        ({"OSService": "db", "Interval": "1s"}, "Check.OSService is not supported"),
        ({"Args": ["/bin/true"], "Interval": "1s"}, "enable_script_checks"),
        ({"GRPC": ["a"], "Interval": "1s"}, "Check.GRPC must be a string"),
        ({"HTTP": "https://a/", "Interval": "1s", "TLSSkipVerify": "false"}, "true or false"),
        ({"GRPC": "127.0.0.1:1", "Interval": "1s", "GRPCUseTLS": 1}, "true or false"),
        ({"TCP": "127.0.0.1:1", "Interval": True}, "must be a duration"),
        ({"TCP": "127.0.0.1:1", "Interval": "0s"}, "Interval must be above 0"),
        ({"TCP": "127.0.0.1:1", "Interval": "1s", "FailuresBeforeWarning": 2}, "must not be above"),
        ({"HTTP": "http://a/", "Interval": "1s", "TTL": "9s"}, "TTL and HTTP exclude each other"),
        ({"HTTP": "http://a/", "Interval": "1s", "AliasNode": "b"}, "exclude each other"),
        ({"Interval": "1s", "TTL": "9s"}, "Interval and TTL exclude each other"),
        ({"Status": "fine", "TTL": "9s"}, "Status is passing"),
        ({"Notes": "x"}, "a check needs HTTP"),
    ],
)
def test_a_check_that_cannot_be_is_refused(sent, said):
    [(grade, path, text)] = faults_of({"Name": "web", "Check": sent})
    assert grade is not Severity.WARNING
    assert path.startswith("Check")
    assert said in text


def test_all_faults_are_told_with_their_paths():
    chek = {"tcp": "a:1", "interval": "5s", "intervall": "1m"}
    wrong = {"name": "web", "prot": 80, "address": "0.0.0.0", "port": "80", "token": "x"}
    wrong |= {"socket_path": "/run/web", "proxy": {}, "enable_tag_override": False}
    wrong |= {"checks": [chek, {"ttl": 5}], "weights": {"passing": 0, "pasing": 5}}
    assert [(grade, path) for grade, path, _ in faults_of(wrong, Dialect.FILE)] == [
        (Severity.MISTAKE, "service.prot"),
        (Severity.INVALID, "service.port"),
        (Severity.WARNING, "service.token"),
        (Severity.UNSUPPORTED, "service.socket_path"),
        (Severity.MISTAKE, "service.checks[0].intervall"),
        (Severity.WARNING, "service.checks[1].ttl"),
        (Severity.MISTAKE, "service.weights.pasing"),
        (Severity.WARNING, "service"),
        (Severity.MISTAKE, "service"),
    ]


def test_a_name_that_nobody_knows_is_told_in_the_words_of_who_wrote_it():
    sent = {"Name": "up", "Service": "web", "TTL": "9s"}
    [(_, _, text)] = faults_of(sent, read=parse_check)
    assert text == 'json: unknown field "Service"; did you mean ServiceID?'
    [(_, _, text)] = faults_of(sent, Dialect.FILE, parse_check)
    assert text == "check.Service is unknown; did you mean service_id?"


def test_a_file_goes_on_with_what_is_left():
    """As it was before names were checked."""
    given = {"name": "web", "address": "::", "connect": {"native": True}, "chek": {}}
    given["checks"] = [{"http": "http://a/", "interval": 5, "timeout": 2}, {"os_service": "db"}]
    found, _ = parse_service(given, Dialect.FILE)
    assert (found["name"], found["address"]) == ("web", "")
    assert found["check"] == [HTTP("http://a/", interval=5.0, timeout=2.0)]


def test_a_number_is_nanoseconds_in_a_request_and_seconds_in_a_file():
    sent = {"id": "up", "ttl": 5_000_000_000}
    assert parse_check(sent)[0] == {"check": TTL(5.0, id="up"), "service_id": ""}
    found, [fault] = parse_check({"id": "up", "ttl": 5}, Dialect.FILE)
    assert found["check"] == TTL(5.0, id="up")
    assert (fault.severity, '"5s"' in str(fault)) == (Severity.WARNING, True)
    assert parse_check(sent, Dialect.FILE)[0] == parse_check(sent)[0]  # as older files have it


@pytest.mark.parametrize(
    "kind",
    [
        PID(True),
        PID(1.0),
        TTL(True),
        TTL(1, deregister_after=True),
        TCP("127.0.0.1:1", interval=True),
    ],
    ids=str,
)
def test_true_is_no_number(kind):
    with pytest.raises(gossip.ArgumentError, match="number"):
        validate_check(kind)


VALUES = (
    *(None, "", 0, -1, 5432, 1.5, True, "a", "1h", "127.0.0.1:1", "http://127.0.0.1:1/", "\ud800"),
    *(
        [],
        ["a"],
        [1],
        {},
        {"a": "b"},
        {"a": ["b"]},
        {"passing": "x"},
        [None],
        "passing",
        "\0",
        1 << 70,
    ),
)
OF_SERVICES = ("Name", "ID", "Port", "Address", "Tags", "Meta", "Weights", "Check", "Checks")
OF_CHECKS = (
    *("CheckID", "Name", "Notes", "Status", "HTTP", "Header", "Method", "Body", "TCP", "UDP"),
    *("GRPC", "H2PING", "TLSServerName", "Args", "TTL", "AliasService", "AliasNode", "Timeout"),
    *("SuccessBeforePassing", "FailuresBeforeWarning", "DeregisterCriticalServiceAfter"),
)


@pytest.mark.slow
async def test_whatever_is_sent_is_registered_or_refused():
    drawn = random.Random(4)

    def some(names):
        return {name: drawn.choice(VALUES) for name in drawn.sample(names, drawn.randrange(4))}

    outcomes = set()
    async with services("a") as a:
        for _ in range(2000):
            sent = {
                "Name": "web",
                "Check": {"Interval": "1h", **some(OF_CHECKS)},
                **some(OF_SERVICES),
            }
            found, faults = parse_service(sent, drawn.choice([*Dialect]), scripts=True)
            if found is None:
                assert any(fault.severity is Severity.INVALID for fault in faults)
                outcomes.add("refused")
            else:
                await a.register(**found)
                outcomes.add("registered")
                await a.deregister(*a.own)
    assert outcomes == {"refused", "registered"}
