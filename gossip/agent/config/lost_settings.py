"""Refuses those of Consul's unsupported settings whose loss would change a result.

That depends on the other settings: `domain` means nothing without DNS, and `http` makes up for
`client_addr`. So these rules see all sources merged.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from gossip._util.settings_schema import Switch
from gossip._util.text import printable
from gossip.agent.config.diagnostics import Diagnostics
from gossip.agent.config.files import ConfigFile
from gossip.catalog.schema_validation import NAME_MAX, merge_blocks

_PORTS = {"http": 8500, "dns": 8600}
_LOCAL_HOSTS = {"127.0.0.1", "localhost"}

_LOST_IF_SET = {
    "auto_reload_config": "changed files apply only after `gossip reload`",
    "pid_file": "no such file is written: let systemd run the agent",
    "segment": "a pool has no segments: give each its own pool",
    "segments": "a pool has no segments: give each its own pool",
    "tagged_addresses": "a node has one address: give its services 'tagged_addresses'",
    "translate_wan_addrs": "other datacenters get the same addresses as this one",
}


class ConsulSettings:
    """The keys of all files. A later file wins, and blocks are merged, as in Consul."""

    def __init__(self, files: Sequence[ConfigFile]) -> None:
        self._files = files

    def value(self, key: str) -> Any:
        return next((each.values[key] for each in self._last_first(key)), None)

    def block(self, key: str) -> dict[str, Any]:
        blocks = (merge_blocks(file.values.get(key)) for file in self._files)
        given = (each for each in blocks if isinstance(each, Mapping))
        return {name.lower(): value for each in given for name, value in each.items()}

    def is_set(self, key: str) -> bool:
        value = self.value(key)
        return bool(Switch().parse(value) if isinstance(value, str) and value else value)

    def locate(self, key: str) -> str:
        return f"{next(self._last_first(key)).locate(key)}: {key}"

    def _last_first(self, key: str) -> Iterator[ConfigFile]:
        return (file for file in reversed(self._files) if key in file.values)


def use_consul_listeners(
    consul: ConsulSettings, values: dict[str, Any], diagnostics: Diagnostics
) -> None:
    """Serves HTTP and DNS on Consul's `ports`, unless `values` says where.

    Another address is refused: ours admits other users than Consul's, so a person must choose it.
    """
    if values.get("serve") is False:
        return
    for name, default in _PORTS.items():
        if name in values:
            continue
        port, own_host = consul.block("ports").get(name), consul.block("addresses").get(name)
        port = default if port is None else port
        host = str(own_host or consul.value("client_addr") or "127.0.0.1")
        if not str(port).isdecimal() or not 0 < int(port) <= 65535:
            text = f"{name} must be 1 to 65535, or -1 for no server"
            diagnostics.refuse(consul.locate("ports"), text)
        elif not _LOCAL_HOSTS.issuperset(host.split()):
            diagnostics.refuse(
                consul.locate("addresses" if own_host else "client_addr"),
                f"{name.upper()} would be served only on 127.0.0.1: set '{name}' to one HOST:{port}"
                ", or to off",
            )
        elif int(port) != default:
            values[name] = f"127.0.0.1:{port}"


def refuse_lost_settings(
    consul: ConsulSettings, values: Mapping[str, Any], diagnostics: Diagnostics
) -> None:
    """Adds an error for each setting that asks for something that this agent would not do."""
    for key, text in _lost(consul, values):
        diagnostics.refuse(consul.locate(key), f"is not supported, so remove it: {text}")


def _lost(consul: ConsulSettings, values: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    yield from ((key, text) for key, text in _LOST_IF_SET.items() if consul.is_set(key))
    if consul.value("partition") not in (None, "", "default"):
        yield "partition", "a pool has no partitions: give each its own pool"
    if consul.is_set("serf_lan") and not values.get("bind"):
        yield "serf_lan", "set 'bind' to this address"
    for key in "retry_join_wan", "start_join_wan", "primary_gateways":
        if consul.is_set(key) and not values.get("wan"):
            yield key, "only gateways join other datacenters: give those 'wan' and 'wan_join'"
    if consul.block("connect").get("ca_provider") not in (None, "", "consul"):
        yield "connect", "the agents issue the certificates of services, not its 'ca_provider'"
    if _serves("dns", values):
        yield from _lost_in_dns(consul)
    if _serves("http", values):
        yield from _lost_in_http(consul)
    https = consul.block("ports").get("https")
    has_https = _serves("http", values) and values.get("http_cert_file")
    if str(https).isdecimal() and int(str(https)) and not has_https:
        yield "ports", "for HTTPS, set 'http', 'http_cert_file' and 'http_key_file'"


def _lost_in_dns(consul: ConsulSettings) -> Iterator[tuple[str, str]]:
    for key in "domain", "alt_domain":
        zone = str(consul.value(key) or "").strip(".")
        if zone.lower() not in ("", "consul"):
            yield key, f"DNS answers only for .consul, not for .{printable(zone[:NAME_MAX])}"
    for key in filter(consul.is_set, ("recursor", "recursors")):
        yield key, "DNS refuses other names: let your resolver forward only .consul to the agent"


def _lost_in_http(consul: ConsulSettings) -> Iterator[tuple[str, str]]:
    text = "responses get no further headers: let a reverse proxy add them"
    if consul.block("http_config").get("response_headers"):
        yield "http_config", text
    if consul.is_set("http_api_response_headers"):
        yield "http_api_response_headers", text


def _serves(name: str, values: Mapping[str, Any]) -> bool:
    return bool(values.get(name, values.get("serve") is not False))
