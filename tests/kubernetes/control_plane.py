"""Runs etcd and kube-apiserver on loopback. Without controllers, tests write the EndpointSlices."""

import asyncio
import json
import re
import secrets
import socket
import ssl
import subprocess
from contextlib import ExitStack, asynccontextmanager

import httpx
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.waiting import until


def free_ports(count):
    with ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [each.getsockname()[1] for each in held]


class ControlPlane:
    def __init__(self, folder, prefix=()):
        """prefix: the words that run a command in another network namespace."""
        self._prefix = prefix
        self._folder = folder
        self._port, self._etcd_port, self._peer_port = free_ports(3)
        self.url, self.token = f"https://127.0.0.1:{self._port}", secrets.token_hex()
        self.ca = folder / "apiserver.crt"
        self._processes = {}

    def _spawn(self, program, **flags):
        arguments = [f"--{name.replace('_', '-')}={value}" for name, value in flags.items()]
        with (self._folder / f"{program}.log").open("ab") as log:
            self._processes[program] = subprocess.Popen(
                [*self._prefix, program, *arguments], stdout=log, stderr=log, cwd=self._folder
            )

    async def start(self):
        self.launch()
        await self._wait_until_ready()

    def launch(self):
        key = ec.generate_private_key(ec.SECP256R1()).private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
        (self._folder / "accounts.key").write_bytes(key)
        (self._folder / "tokens.csv").write_text(f"{self.token},admin,admin,system:masters\n")
        self._start_etcd("default.etcd")
        self._spawn_api_server()

    def _start_etcd(self, data):
        clients, peers = (f"http://127.0.0.1:{port}" for port in (self._etcd_port, self._peer_port))
        self._spawn(
            "etcd",
            listen_client_urls=clients,
            advertise_client_urls=clients,
            listen_peer_urls=peers,
            initial_advertise_peer_urls=peers,
            initial_cluster=f"default={peers}",
            data_dir=data,
            unsafe_no_fsync="true",
        )

    def _etcdctl(self, *arguments):
        command = ["etcdctl", f"--endpoints=127.0.0.1:{self._etcd_port}", "snapshot", *arguments]
        subprocess.run(command, cwd=self._folder, check=True, capture_output=True)

    def back_up(self):
        self._etcdctl("save", "backup.db")

    async def restore(self):
        """Goes back to the backup, with the API server stopped, as Kubernetes' manual says."""
        self.close()
        self._etcdctl("restore", "backup.db", "--data-dir=restored.etcd")
        self._start_etcd("restored.etcd")
        await self.start_api_server()

    async def start_api_server(self):
        self._spawn_api_server()
        await self._wait_until_ready()

    def _spawn_api_server(self):
        self._spawn(
            "kube-apiserver",
            bind_address="127.0.0.1",
            advertise_address="127.0.0.1",
            endpoint_reconciler_type="none",  # it would refuse to advertise loopback
            secure_port=self._port,
            cert_dir=self._folder,
            etcd_servers=f"http://127.0.0.1:{self._etcd_port}",
            authorization_mode="RBAC",
            token_auth_file="tokens.csv",
            service_account_issuer=self.url,
            service_account_key_file="accounts.key",
            service_account_signing_key_file="accounts.key",
            service_cluster_ip_range="198.18.0.0/16,2001:db8:1::/112",
        )

    async def _wait_until_ready(self):
        await until(self._is_ready, seconds=50, every=0.2)

    async def _is_ready(self):
        log = self._folder / "kube-apiserver.log"
        assert self._processes["kube-apiserver"].poll() is None, log.read_text()[-2000:]
        try:
            async with self.client() as api:
                await api.http.get("/readyz")
                await api.http.get("/api/v1/namespaces/default")
        except (OSError, httpx.HTTPError):
            return False
        return True

    def kill(self, program):
        process = self._processes.pop(program)
        process.kill()
        process.wait()

    def close(self):
        for program in list(self._processes):
            self.kill(program)

    @asynccontextmanager
    async def client(self):
        """An administrator's client."""
        async with httpx.AsyncClient(
            base_url=self.url,
            verify=ssl.create_default_context(cafile=self.ca),
            headers={"Authorization": f"Bearer {self.token}"},
            event_hooks={"response": [_raise_for_status]},
            timeout=30,
            trust_env=False,
        ) as http:
            yield Api(http)

    def kubeconfig(self, token_file):
        cluster = {"server": self.url, "certificate-authority": str(self.ca)}
        config = {
            "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"tokenFile": str(token_file)}}],
        }
        path = token_file.with_suffix(".kubeconfig")
        path.write_text(json.dumps(config))
        return path


async def _raise_for_status(response):
    if response.is_error:
        raise httpx.HTTPError((await response.aread()).decode())


class Api:
    def __init__(self, http):
        self.http = http
        self._slots = asyncio.Semaphore(8)

    async def apply(self, *objects, subresource=""):
        """Creates or updates objects, as `kubectl apply --server-side` does."""

        async def apply(each):
            async with self._slots:
                response = await self.http.patch(
                    f"{_path(each)}{subresource}?fieldManager=test&force=true",
                    json=each,
                    headers={"Content-Type": "application/apply-patch+yaml"},
                )
            return response.json()

        return await asyncio.gather(*map(apply, objects))

    async def create(self, *objects):
        """Creates objects, which costs the server less than `apply`."""

        async def create(each):
            async with self._slots:
                await self.http.post(_path(each).rpartition("/")[0], json=each)

        await asyncio.gather(*map(create, objects))

    async def delete(self, each):
        await self.http.delete(_path(each))

    async def token(self, account):
        path = f"/api/v1/namespaces/{account['metadata'].get('namespace', 'default')}"
        path += f"/serviceaccounts/{account['metadata']['name']}/token"
        return (await self.http.post(path, json={"spec": {}})).json()["status"]["token"]

    async def metric(self, name, *labels):
        """Sums the series of a metric that match all patterns."""
        lines = (await self.http.get("/metrics")).text.splitlines()
        series = [line for line in lines if line.startswith(name + "{")]
        chosen = [line for line in series if all(re.search(each, line) for each in labels)]
        return sum(float(line.split()[-1]) for line in chosen)


def _path(each):
    version, kind, metadata = each["apiVersion"], each["kind"], each["metadata"]
    root = "/api/v1" if version == "v1" else f"/apis/{version}"
    if not kind.startswith(("Cluster", "Namespace", "PriorityClass")):
        root += f"/namespaces/{metadata.get('namespace', 'default')}"
    plural = kind.lower() + ("es" if kind.endswith("s") else "s")
    return f"{root}/{plural}/{metadata['name']}"
