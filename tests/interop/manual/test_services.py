"""README.md, and the pages on services by HTTP and DNS, and on web services."""

import json
import re
import shlex

import pytest
import yaml

from tests.interop.manual.machine import lines_of, machines, without_pip
from tests.support.manual import ROOT, block

API = "curl http://127.0.0.1:8500/v1"
WEB = "python -m http.server 8080", "Serving HTTP"
PAGE = "curl http://web.service.consul:8080/", "Directory listing"


@pytest.mark.cell(1)
async def test_the_commands_of_the_readme():
    async with machines("10.0.0.7") as [here]:
        assert re.search("^ok ", await here.type(without_pip(block("README.md", "demo"))), re.M)
        await here.type(without_pip(block("README.md", "&& gossip agent")))
        assert "<html" in await here.run("curl http://127.0.0.1:8500/ui")


@pytest.mark.cell(2)
async def test_services_by_http():
    async with machines("10.0.0.7", "10.0.0.5") as (here, seed):
        await here.type(block("docs/http.md", "needs the extra"))
        assert '"Port":80' in await here.type(block("docs/http.md", "check/pass"))
        await here.type(block("docs/http.md", "orders-db"))
        assert "orders.example.com" in await here.run(f"{API}/catalog/service/db")
        await here.stop("gossip agent")

        await seed.type("gossip agent --bind 10.0.0.5 --key-file gossip.key")
        await here.install("/etc/gossip/db.hcl", block("docs/http.md", "service {"))
        options = "--bind 10.0.0.7 --key-file gossip.key --config-dir /etc/gossip"
        await here.type(block("docs/http.md", "--data-dir"), options)
        await seed.until(f"{API}/health/service/db", '"primary".*"Port":5432')


async def web_service_in_dns(here):
    await here.type(block("docs/dns.md", "gossip agent"))
    await here.start(*WEB)
    text = block("docs/dns.md", "dig @")
    shown = re.findall(r"# (?:.*: )?(.*)", text)
    assert (await here.type(text)).splitlines() == shown


@pytest.mark.cell(3)
async def test_dnsmasq_bind_and_haproxy_find_a_service():
    async with machines("10.0.0.7") as [here]:
        await web_service_in_dns(here)

        await here.install("/etc/dnsmasq.d/consul.conf", block("docs/dns.md", "server=/consul"))
        await here.start("dnsmasq --no-daemon --no-resolv --conf-dir=/etc/dnsmasq.d", "started")
        await here.until(*PAGE)
        await here.stop("dnsmasq --no-daemon")

        # BIND keeps its defaults, but looks for the root of the DNS on this machine.
        here.write("roots", ". 60 NS root.\nroot. 60 A 127.0.0.2\n")
        roots = 'zone "." { type hint; file "roots"; };\n'
        here.write("named.conf", block("docs/dns.md", 'zone "consul"') + roots)
        await here.start("named -g -n 1 -c named.conf", r" running\n")
        await here.until(*PAGE)
        await here.stop("named -g")

        front = "defaults\n mode http\n timeout connect 1m\nfrontend in\n bind :80\n"
        front += " default_backend web\n"
        here.write("haproxy.cfg", front + block("docs/dns.md", "resolvers consul"))
        await here.start("haproxy -db -f haproxy.cfg")
        await here.until("curl http://127.0.0.1/", PAGE[1])


@pytest.mark.cell(3)
async def test_nginx_balances_over_all_passing_instances():
    checks = [{"ttl": "1h", "status": "passing" if n else "warning"} for n in range(9)]
    services = [
        {"name": "web", "id": f"web{n}", "address": f"127.0.1.{n + 1}", "check": check}
        for n, check in enumerate(checks)
    ]
    # nginx also plays the instances. It keeps its first answer, so that one must be complete.
    proxy = block("docs/dns.md", "proxy_pass").replace("valid=1s", "valid=1h")
    instances = 'server { listen 8080; return 200 "$server_addr\\n"; }'
    folders = "client_body", "proxy", "fastcgi", "uwsgi", "scgi"
    http = "".join(f"{name}_temp_path /run/{name};" for name in folders) + "access_log off;"
    async with machines("10.0.0.7") as [here]:
        await here.install("/etc/gossip/web.json", json.dumps({"services": services}))
        await here.install("/etc/gossip/dns.hcl", block("docs/dns.md", "dns_config {"))
        await here.type("gossip agent --config-dir /etc/gossip")
        await here.until("dig @127.0.0.1 -p 8600 +short web.service.consul", r"127\.0\.1")
        here.write("nginx.conf", f"daemon off; events {{}} http {{ {http} {proxy} {instances} }}")
        await here.start("nginx -e stderr -c ~/nginx.conf")
        found = await here.until("curl 'http://127.0.0.1/[1-300]'")
        assert set(re.findall(r"127\.0\.1\.\d", found)) == {f"127.0.1.{n}" for n in range(2, 10)}


@pytest.mark.cell(3)
async def test_powerdns_recursor_finds_a_service_after_an_ns_query():
    # It looks for the root of the DNS on this machine, and caches each record for a minute.
    settings = "hint-file=roots\nsecurity-poll-suffix=\nsocket-dir=/run\nminimum-ttl-override=60\n"
    async with machines("10.0.0.7") as [here]:
        await web_service_in_dns(here)
        here.write("roots", ". 60 IN NS root.\nroot. 60 IN A 127.0.0.2\n")
        here.write("recursor.conf", settings + block("docs/dns.md", "forward-zones"))
        here.write("consul.lua", block("docs/dns.md", "addNTA"))
        await here.start("pdns_recursor --config-dir=. --lua-config-file=consul.lua")
        for zone in "consul", "service.consul":
            await here.until(f"dig {zone} NS", "status: NOERROR")
        assert PAGE[1] in await here.run(PAGE[0])


@pytest.mark.cell(3)
async def test_systemd_resolved_finds_a_service():
    async with machines("10.0.0.7") as [here]:
        await web_service_in_dns(here)
        await here.run(
            """
            systemd-sysusers
            systemd-tmpfiles --create --prefix /run/systemd/netif
            echo "nameserver 127.0.0.53" > /etc/resolv.conf
            """
        )
        text = block("docs/dns.md", "[NetDev]")
        if await here.run("ip link add trial type dummy || true") == "":
            await here.type(text)
        else:  # This kernel has no dummy interfaces. A bridge with a live port does the same.
            await here.type(text.replace("Kind=dummy", "Kind=bridge"))
            await here.run("ip link add port type veth peer name end; ip link set end up")
            await here.until("ip link set port master consul up")
        await here.run("systemctl start systemd-resolved")
        await here.until(*PAGE)


@pytest.mark.cell(5, seconds=20)
async def test_the_workers_of_uvicorn_join_another_machine():
    async with machines("10.0.0.7", "10.0.0.5") as (here, other):
        here.write("service.py", block("docs/web.md", "greet("))
        server, request = lines_of(without_pip(block("docs/web.md", "uvicorn --workers")))
        settings = block("docs/production.md", "export GOSSIP_BIND")
        for machine in here, other:
            await machine.run("cp -p gossip.key /etc/")
        await other.start(f"{settings}gossip agent --label site", "started ")
        await here.start(settings + server, "(startup complete.*){4}")
        await here.until(request, "hello, ada")
        await other.until(f"{settings}gossip members --label site", "(alive.*){5}")


@pytest.mark.cell(4, seconds=20)
async def test_the_variables_for_production_pass_the_check_of_their_page():
    page = (ROOT / "docs/production.md").read_text()
    variables = re.findall(r"^\| `(GOSSIP_\w+=\S+)` \|", page, re.M)
    assert len(variables) == 5
    # These machines have no PostgreSQL.
    export = f"export {' '.join(variables)}; unset GOSSIP_STORE\n"
    async with machines("10.0.0.5", "10.0.0.6", "10.0.0.7") as all_machines:
        for machine in all_machines:
            machine.write("service.py", block("docs/web.md", "greet("))
            await machine.run("cp -p gossip.key /etc/")
            await machine.start(export + "uvicorn service:app", "Waiting for application")
        here = all_machines[0]
        await here.until(export + "gossip app", "(?=.*web-1)(?=.*web-2)(?=.*web-3)")
        report = await here.run(export + "gossip doctor")
        assert not re.search("WARN|FAIL", report), report


@pytest.mark.cell(3, seconds=15)
async def test_the_pods_of_the_manifest_keep_their_counts_through_a_rolling_update():
    """Machines stand for the pods, and /etc/hosts for the headless Service."""
    manifest = (ROOT / "examples/kubernetes/workers.yml").read_text()
    _, headless, _, deployment = yaml.safe_load_all(manifest)
    [container] = deployment["spec"]["template"]["spec"]["containers"]
    variables = [f"{each['name']}={each['value']}" for each in container["env"]]
    command = shlex.join(["exec", "env", *variables, *container["command"]])
    addresses = "10.0.0.5", "10.0.0.6", "10.0.0.7", "10.0.0.8"

    async def start(pod):
        pod.write("views.py", block("README.md", "FastAPI("))
        listed = addresses[: pods.index(pod) + 1]
        pod.write("hosts", "".join(f"{each} {headless['metadata']['name']}\n" for each in listed))
        await pod.run("cat hosts >> /etc/hosts; echo 'multi on' > /etc/host.conf")
        await pod.run("install -D -m 440 gossip.key /etc/gossip/gossip.key")
        await pod.start(command, "running on")

    async def count(pod):
        return await pod.run("curl -X POST 'http://127.0.0.1:8000/views/[1-20]'")

    async with machines(*addresses) as pods:
        for pod in pods[:2]:
            await start(pod)
        assert await count(pods[0]) == "1" * 20
        for old, new, expected in zip(pods[:2], pods[2:], "23", strict=True):
            await start(new)
            await old.stop("uvicorn")
            assert await count(new) == expected * 20
