"""Certificates of another authority, from files."""

from __future__ import annotations

import asyncio
from datetime import UTC, datetime, timedelta

import pytest

import gossip
from gossip._tls.ca import CertificateAuthority, to_pem
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, apply, build, running
from gossip.agent.components.connect_ca import ConnectCAComponent as Part
from gossip.agent.settings import AgentConfig
from gossip.catalog.mesh_policy import pool_policy
from tests.support.catalog_nodes import node
from tests.support.signing_agents import LEAF, NEXT, POOL, REGISTER, ROOTS, SERVICE, secret
from tests.support.wan_agents import LOOPBACK, Agent

OTHER = CertificateAuthority(SERVICE, "dc1")


def issued(service="db", by=OTHER, age=0):
    return by.issue(service, datetime.now(UTC) - timedelta(days=age))


def settings(folder, certificate, private):
    return AgentConfig(
        http=LOOPBACK,
        service_roots_file=secret(folder, "roots.pem", to_pem(OTHER.root)),
        service_cert_file=[f"DB={secret(folder, 'db.pem', certificate, private)}"],
    )


async def test_only_its_roots_count_and_a_reload_takes_a_renewed_certificate(tmp_path):
    first, second, old, expired = issued(), issued(), issued(age=0.9), issued(age=2)
    async with node("a", key=POOL) as member:
        context = Context(member, settings(tmp_path, first.certificate, first.private))
        a, parts = Agent(context), build(INNER_COMPONENTS, context)
        async with running(parts):
            [root] = (await a.ask(ROOTS)).json["Roots"]
            assert (root["RootCert"], pool_policy(member).signed) == (to_pem(OTHER.root), True)
            assert "give --service-cert-file" in (await a.ask(LEAF + "web")).text
            before = await a.ask(LEAF + "db")
            assert before.json["CertPEM"] == first.certificate
            renewed = asyncio.create_task(a.ask(f"{LEAF}db?index={before.index}"))
            settings(tmp_path, second.certificate, first.private)  # half written
            await apply(parts, context)
            assert ((await a.ask(LEAF + "db")).json, context.reloaded) == (before.json, False)
            settings(tmp_path, second.certificate, second.private)
            await apply(parts, context)
            assert (await renewed).json["CertPEM"] == second.certificate
            await a.ask(REGISTER, {"Name": "db", "Connect": {"Native": True}})
            assert "certificate of db" not in (await a.ask("gossip/calls")).text
            settings(tmp_path, old.certificate, old.private)
            await apply(parts, context)
            assert "certificate of db expires at" in (await a.ask("gossip/calls")).text
            settings(tmp_path, expired.certificate, expired.private)
            await apply(parts, context)
            assert "has expired" in (await a.ask(LEAF + "db")).text


@pytest.mark.parametrize(
    ("leaf", "said"),
    [
        (issued("web"), "only URI must be spiffe://dc1.consul/ns/default/dc/dc1/svc/db"),
        (issued(by=CertificateAuthority(NEXT, "dc1")), "no root of"),
        (None, "db.pem cannot be used"),
    ],
)
async def test_a_file_that_could_not_work_is_refused(tmp_path, leaf, said):
    texts = (leaf.certificate, leaf.private) if leaf else ("no", "certificate")
    with pytest.raises(gossip.ConfigError, match=said):
        Part(Context(node("a"), settings(tmp_path, *texts)))


@pytest.mark.parametrize(("age", "levels"), [(0, []), (0.9, ["WARN"]), (2, ["FAIL"])])
async def test_doctor_reports_a_certificate_that_expires(tmp_path, age, levels):
    leaf = issued(age=age)
    async with node("a", key=POOL) as member:
        context = Context(member, settings(tmp_path, leaf.certificate, leaf.private))
        async with running(build(INNER_COMPONENTS, context)):
            findings = (await Agent(context).ask("gossip/doctor")).json["findings"]
    found = [each for each in findings if each["code"] == "cert"]
    assert [each["level"] for each in found] == levels
    assert all(each["text"].startswith("the certificate of the service db ") for each in found)


async def test_certificates_need_their_roots():
    with pytest.raises(gossip.ConfigError, match="needs service_roots_file"):
        Part(Context(node("a"), AgentConfig(service_cert_file=["db=db.pem"])))
