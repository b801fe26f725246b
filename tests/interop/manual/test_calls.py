"""The pages on access, on secure calls and on several datacentres."""

import os
import re
from datetime import UTC, datetime

import pytest

import gossip
from gossip._tls.ca import CertificateAuthority, to_pem
from tests.interop.lab.postgres import POSTGRES
from tests.interop.manual.machine import KEY, lines_of, machines
from tests.support.manual import block

API = "curl http://127.0.0.1:8500/v1"
LEAF = f"{API}/agent/connect/ca/leaf"
KEYED = "--key-file gossip.key"

pytestmark = pytest.mark.skipif(
    POSTGRES is None and os.environ.get("GOSSIP_REQUIRE_PEERS", "0") in ("", "0"),
    reason="PostgreSQL is not installed: run tests/interop/peers/postgres.sh",
)


def secret():
    return gossip.encode_key(gossip.generate_key())


def by(user):
    return f"setpriv --reuid={user} "


@pytest.mark.cell(2)
async def test_access_from_other_machines():
    async with machines("10.0.0.7") as [here]:
        await here.run(
            "openssl req -x509 -newkey ed25519 -nodes -keyout agent.key -out agent.pem "
            "-subj /CN=agent -addext subjectAltName=IP:10.0.0.7; cp agent.pem ca.pem"
        )
        assert (await here.type(block("SECURITY.md", "--cacert"), KEYED)).startswith("{")
        await here.stop("gossip agent")
        await here.type(f"gossip agent {KEYED}")
        said = await here.type(block("docs/mesh-security.md", "intentions/check"))
        assert '{"Allowed":true}' in said


@pytest.mark.cell(3, seconds=20)
async def test_certificates_and_rules_for_users():
    async with machines("10.0.0.7") as [here]:
        here.write("rpc.key", secret())
        await here.type(block("docs/mesh-security.md", "web=www-data"), KEYED)
        assert "PRIVATE KEY" in await here.type(block("docs/mesh-security.md", "ca/leaf/web"))
        assert "PRIVATE KEY" in await here.run(f"{by('postgres')} {LEAF}/db")
        assert "PRIVATE KEY" not in await here.run(f"{by('www-data')} {LEAF}/db")

        await here.type("gossip connect db --local 8500")
        allow = block("docs/mesh-security.md", "intention create web db\n")
        command, shown = (
            block("docs/mesh-security.md", "$ gossip why").removeprefix("$ ").split("\n", 1)
        )
        await here.until(command, re.escape(shown), code=1)
        await here.run(allow)
        await here.until(command)


@pytest.mark.cell(2, seconds=20)
async def test_a_token_a_service_key_and_another_authority():
    async with machines("10.0.0.7") as [here]:
        for name in "rpc.key", "http.token":
            here.write(name, secret())
        await here.type(block("docs/mesh-security.md", "> db.token"), KEYED)
        token = '-H "X-Consul-Token: $(cat db.token)"'
        assert "PRIVATE KEY" in await here.run(f"{LEAF}/db {token}")
        assert "403" in await here.run(f"{LEAF}/web {token}", code=22)
        await here.stop("gossip agent")

        await here.type(block("docs/mesh-security.md", "> service.key"), KEYED)
        assert "PRIVATE KEY" in await here.run(f"{by('postgres')} {LEAF}/db")
        await here.stop("gossip agent")

        authority = CertificateAuthority(gossip.generate_key(), "dc1")
        issued = authority.issue("db", datetime.now(UTC))
        here.write("roots.pem", to_pem(authority.root))
        here.write("db.pem", issued.certificate + issued.private)
        await here.type(block("docs/mesh-security.md", "--service-roots-file"), KEYED)
        assert issued.certificate.replace("\n", r"\n") in await here.run(f"{LEAF}/db")


async def postgresql(here):
    run = f"cd /; {by('postgres')} {POSTGRES}"
    await here.run("install -d -o postgres /run/db")
    await here.run(f"{run}/initdb --no-sync /run/db")
    await here.start(f"{run}/postgres -D /run/db -k /run/db", "ready to accept connections")


async def ssh(source, target, address):
    """Lets root of one machine log in at another."""
    await source.run("mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")
    await target.run("ssh-keygen -q -t ed25519 -N '' -f host; mkdir /run/sshd")
    await target.run("id sshd || useradd --system sshd; usermod -p '*' root")
    source.write(".ssh/known_hosts", f"{address} {(target.home / 'host.pub').read_text()}")
    target.write(
        "sshd_config",
        f"HostKey {target.home}/host\nAuthorizedKeysFile {source.home}/.ssh/id_ed25519.pub\n"
        "StrictModes no\nSubsystem sftp internal-sftp\n",
    )
    await target.start("/usr/sbin/sshd -De -f ~/sshd_config", "listening")


@pytest.mark.cell(6, seconds=30)
async def test_postgresql_between_two_machines():
    async with machines("10.0.0.5", "10.0.0.6") as (db, web):
        await postgresql(db)
        await ssh(db, web, "10.0.0.6")
        await db.type(block("docs/mesh.md", "scp "))
        assert (web.home / "gossip.key").read_text().strip() != KEY
        assert "(1 row)" in await web.type(block("docs/mesh.md", "psql"))


async def two_datacentres(here, there, name):
    """Follows the page on datacentres, with this name for the second. Returns its requests."""
    text = block("docs/datacenters.md", "wan.key").replace("dc2", name)
    keygen, first, second, *requests = lines_of(text)
    await here.run(f"{keygen}\ncp -p wan.key {there.home}")
    there.write("gossip.key", secret())
    await here.type(first, f"--bind 10.1.0.7 --data-dir data {KEYED}")
    await there.type(second, f"--bind 10.2.0.7 --data-dir data {KEYED}")
    return requests


@pytest.mark.cell(3)
async def test_a_service_of_another_datacentre_is_found():
    async with machines("10.1.0.7", "10.2.0.7") as (here, there):
        health, names = await two_datacentres(here, there, "dc2")
        await there.run(f"""{API}/agent/service/register -X PUT -d '{{"Name": "web"}}'""")
        await here.until(health, '"Node":"web-2"')
        await here.until(names, r'\["dc1","dc2"\]')


@pytest.mark.cell(7, seconds=30)
async def test_the_forms_of_connect_and_its_gateways():
    beside_db, beside_caller, around, all_in_one = lines_of(block("docs/mesh.md", "job.py"))
    gateway, far_caller = lines_of(block("docs/mesh.md", "db.london"))
    addresses = "10.1.0.7 10.1.0.1 10.9.0.1", "10.2.0.7 10.9.0.2", "10.1.0.8"
    async with machines(*addresses) as (here, london, web):
        await two_datacentres(here, london, "london")
        await web.type(f"gossip agent --bind 10.1.0.8 --join 10.1.0.7 --data-dir data {KEYED}")
        for machine, name in (here, "near"), (london, "far"):
            machine.write("index.html", f"the {name} one")
            await machine.start("python -m http.server 5432", "Serving")
            await machine.type(beside_db)
            await machine.run("gossip intention create web.dc1 '*'")
        await here.type(gateway)
        await london.type("gossip connect --gateway --listen 10.2.0.7:8443 --wan 10.9.0.2:8443")
        await london.type("gossip connect cache --local 5432")

        for line, answers in {
            beside_caller: {5432: "near"},
            far_caller: {5432: "far"},
            all_in_one: {5432: "near", 6379: "far"},
        }.items():
            await web.type(line)
            for port, name in answers.items():
                await web.until(f"curl http://127.0.0.1:{port}/", f"the {name} one")
            await web.stop(line)
        web.write("job.py", "import os\nos.system('curl http://127.0.0.1:5432/')")
        await web.until(around, "the near one")
        await web.type(block("docs/mesh.md", "--allow-network"))
        await web.until(f"{API}/catalog/service/mesh-gateway", '"Node":"web-3"')
