"""A cluster of one node in network namespaces, with a real API server and kubectl.

It has no kubelet and no controllers. `Cluster` does their work: it reads a workload from the API
server, and runs its `gossip` containers with their variables, Secrets and volumes. All clusters
have their pods in 10.244.0.0/16, which only their own node reaches.
"""

import json
import re
import shlex
import shutil
from base64 import b64decode
from collections import defaultdict

import yaml

from tests.interop.manual.machine import Machine
from tests.support.kubernetes_objects import endpoint_slice, pod
from tests.support.manual import ROOT

from .control_plane import ControlPlane

ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"


class Lab:
    """Makes the hosts of a test, and halts them when `stack` closes."""

    def __init__(self, network, folder, stack):
        self.network = network
        self.folder = folder
        self.stack = stack
        self.hosts = []
        self._connected = set()
        (folder / "usr/local/bin").mkdir(parents=True)
        (folder / "usr/local/bin/kubectl").symlink_to(shutil.which("kubectl"))

    async def boot(self, name, link="", address="", route="dev eth0"):
        """Returns a host with new files and processes. Hosts of one name share their network."""
        if is_new := name not in self._connected:
            self._connected.add(name)
            self.network.bare(name)
            self.network.plug(name, "eth0", link, address)
        self.hosts.append(host := Machine(self.folder / f"{name}-{len(self.hosts)}"))
        await host.boot(self.network.inside(name), self.folder / "usr")
        self.stack.push_async_callback(host.halt)
        if is_new:
            await host.run(f"ip route add default {route}")
        return host


class Cluster:
    """pod_addresses: by the label `app`, for pods without `hostNetwork`.

    Attributes:
        node: where the operator runs kubectl, with a copy of examples/kubernetes.
        pods: the running pod of each workload.
    """

    def __init__(self, lab, name, number, pod_addresses):
        self.name = name
        self.address = f"10.0.0.{20 + number}"
        self.load_balancer = f"203.0.113.{number}"
        self.pods = {}
        self._lab = lab
        self._pod_addresses = pod_addresses

    async def start(self):
        network = self._lab.network
        node = self.node = await self._lab.boot(self.name, "lan", f"{self.address}/24")
        network.plug(self.name, "pods", self.name, "10.244.0.1/16")
        await node.run("""echo 1 > /proc/sys/net/ipv4/ip_forward
            nft 'add table node; add chain node out { type nat hook postrouting priority 100; }'
            nft add rule node out ip saddr 10.244.0.0/16 oifname eth0 masquerade""")
        shutil.copytree(ROOT / "examples/kubernetes", node.home / "examples/kubernetes")
        self._plane = ControlPlane(node.home, network.inside(self.name))
        self._lab.stack.callback(self._plane.close)
        self._plane.launch()
        node.write("admin", self._plane.token)
        node.environment["KUBECONFIG"] = self._plane.kubeconfig(node.home / "admin")
        await node.until(f"curl --cacert {self._plane.ca} {self._plane.url}/readyz")
        await node.until("kubectl get namespace default")

    def edit(self, file, old, new):
        path = self.node.home / "examples/kubernetes" / file
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    def set_variables(self, text):
        """Sets the agent's variables in gossip.yml."""
        path = self.node.home / "examples/kubernetes/gossip.yml"
        *others, agents = yaml.safe_load_all(path.read_text())
        container = agents["spec"]["template"]["spec"]["containers"][0]
        by_name = {each["name"]: each for each in container["env"] + yaml.safe_load(text)}
        container["env"] = [*by_name.values()]
        path.write_text(yaml.safe_dump_all([*others, agents]))

    async def add_endpoint(self, service):
        endpoints = endpoint_slice(service, pod("10.244.0.99", "node"), ports={"": 8080})
        self.node.write("endpoints.json", json.dumps(endpoints))
        await self.node.run("kubectl create -f endpoints.json")

    async def expose_only(self, service):
        """Creates a Service's load balancer, and closes the node to all other traffic."""
        spec = (await self._objects("services"))["Service"][service]["spec"]
        await self.node.run(f"""ip address add {self.load_balancer}/32 dev eth0
            nft 'add chain node balancer {{ type nat hook prerouting priority -100; }}'
            nft 'add chain node firewall {{ type filter hook input priority 0; }}'
            nft add rule node firewall iifname eth0 drop""")
        for each in spec["ports"]:
            match = f"ip daddr {self.load_balancer} {each['protocol'].lower()} dport {each['port']}"
            target = f"{self._address_of(spec['selector'])}:{each['targetPort']}"
            await self.node.run(f"nft add rule node balancer {match} dnat to {target}")

    async def cut_off(self):
        for hook, direction in ("prerouting", "iifname"), ("postrouting", "oifname"):
            rules = f"type filter hook {hook} priority 0; {direction} eth0 drop;"
            await self.node.run(f"nft 'table cut {{ chain on_{hook} {{ {rules} }}; }}'")

    async def kill_pods(self):
        while self.pods:
            await self.pods.popitem()[1].halt()

    async def run_pods(self, *names):
        """Starts one pod of each workload."""
        found = await self._objects("daemonsets,deployments,statefulsets,services,secrets")
        workloads = found["DaemonSet"] | found["Deployment"] | found["StatefulSet"]
        for name in names:
            await self._run_pod(name, workloads[name]["spec"]["template"], found)

    async def _objects(self, resources):
        """Returns objects by kind and name."""
        found = defaultdict(dict)
        for each in json.loads(await self.node.run(f"kubectl get {resources} -o json"))["items"]:
            found[each["kind"]][each["metadata"]["name"]] = each
        return found

    def _address_of(self, labels):
        return self._pod_addresses.get(labels["app"], self.address)

    async def _run_pod(self, name, template, objects):
        spec = template["spec"]
        address = self._address_of(template["metadata"]["labels"])
        network = self.name if spec.get("hostNetwork") else f"{self.name}-{name}"
        host = await self._lab.boot(network, self.name, f"{address}/16", "via 10.244.0.1")
        self.pods[name] = host
        await self._publish_services(host, spec, objects["Service"])
        if account := spec.get("serviceAccountName"):
            await self._mount_account(host, account)
        fields = {
            "metadata.name": f"{name}-0",
            "metadata.namespace": "default",
            "spec.nodeName": "node",
            "status.hostIP": self.address,
            "status.podIP": address,
        }
        for container in spec.get("initContainers", []) + spec["containers"]:
            if container["image"] == "gossip:latest":
                await self._mount_volumes(host, spec, container, objects["Secret"])
                await host.start(_command(container, fields, objects["Secret"]))

    async def _publish_services(self, host, spec, services):
        for name, each in services.items():
            address = each["spec"]["clusterIP"]
            if address == "None":
                address = self._address_of(each["spec"]["selector"])
                await host.run(f"echo {address} {name} >> /etc/hosts")
            elif spec.get("enableServiceLinks", True):  # these variables look like our settings
                prefix = name.upper().replace("-", "_")
                port = each["spec"]["ports"][0]["port"]
                host.environment[f"{prefix}_PORT"] = f"tcp://{address}:{port}"
                host.environment[f"{prefix}_SERVICE_HOST"] = address

    async def _mount_account(self, host, name):
        token = await self.node.run(f"kubectl create token {name}")
        files = {
            "token": token.strip(),
            "ca.crt": self._plane.ca.read_text(),
            "namespace": "default",
        }
        for file, text in files.items():
            await host.install(f"{ACCOUNT}/{file}", text)
        host.environment["KUBERNETES_SERVICE_HOST"] = "127.0.0.1"
        host.environment["KUBERNETES_SERVICE_PORT"] = self._plane.url.rpartition(":")[2]

    async def _mount_volumes(self, host, spec, container, secrets):
        volumes = {each["name"]: each for each in spec["volumes"]}
        for mount in container.get("volumeMounts", ()):
            if mount["name"] not in volumes:  # a claim, which outlasts its pod
                folder = self.node.home / f"claim-{mount['name']}"
                folder.mkdir(exist_ok=True)
            elif secret := volumes[mount["name"]].get("secret"):
                (folder := host.home / mount["name"]).mkdir()
                data = secrets[secret["secretName"]]["data"]
                for item in secret.get("items") or [{"key": key, "path": key} for key in data]:
                    host.write(folder / item["path"], b64decode(data[item["key"]]).decode())
            else:
                continue
            path = mount["mountPath"]
            await host.run(f"mkdir -p {path}; mount --bind {folder} {path}")


def _command(container, fields, secrets):
    variables = {}

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], text)

    for each in container.get("env", ()):
        match each.get("valueFrom"):
            case {"fieldRef": {"fieldPath": path}}:
                value = fields[path]
            case {"secretKeyRef": {"name": name, "key": key}}:
                value = b64decode(secrets[name]["data"][key]).decode()
            case _:
                value = expand(each["value"])
        variables[each["name"]] = value
    return shlex.join(
        ["env", *map("=".join, variables.items()), *map(expand, container["command"])]
    )
