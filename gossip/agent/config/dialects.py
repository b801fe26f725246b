"""The names that Serf's and Consul's agents have for settings, and what is made of them here."""

from __future__ import annotations

import difflib
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from gossip.agent.config.definitions import KEYS as OF_DEFINITIONS
from gossip.agent.config.files import ConfigFile
from gossip.agent.config.findings import Findings
from gossip.agent.config.templates import filled
from gossip.agent.settings import ALL

SERF: Mapping[str, str] = {
    "node_name": "name",
    "encrypt_key": "key",
    "start_join": "seeds",
    "retry_join": "seeds",
    "retry_interval": "retry_join",
    "reconnect_interval": "heal_interval",
    "protocol": "delegate_protocol_version",
    "role": "tags",
    "validate_node_names": "name_rule",
    "disable_name_resolution": "enable_name_conflict_resolution",
    "skip_leave_on_interrupt": "leave_on_interrupt",
}
"""Keys of a Serf agent's JSON that have another name here, or another meaning."""

CONSUL: Mapping[str, str] = {
    "bind_addr": "bind",
    "advertise_addr": "advertise",
    "encrypt": "key",
    "encrypt_verify_incoming": "gossip_verify_incoming",
    "encrypt_verify_outgoing": "gossip_verify_outgoing",
    "serf_lan_allowed_cidrs": "cidrs_allowed",
    "default_intention_policy": "default_intention",
    "log_json": "log_format",
}

OTHERWISE: Mapping[str, Callable[[Any], object]] = {
    "role": lambda role: {"role": role},
    "validate_node_names": lambda checked: "serf" if checked else "any",
    "disable_name_resolution": lambda disabled: not disabled,
    "skip_leave_on_interrupt": lambda skipped: not skipped,
    "log_json": lambda wanted: "json" if wanted else "text",
}
"""How values become ours where they differ."""

PROTECTING = frozenset(
    {
        *("acl", "acl_datacenter", "acl_default_policy", "tls", "ca_file", "ca_path", "cert_file"),
        *("verify_incoming", "verify_incoming_https", "verify_incoming_rpc", "verify_outgoing"),
        *("verify_server_hostname", "auto_encrypt", "auto_config", "audit"),
    }
)
"""Consul's keys that protect something: an agent that ignored them would be open."""

MEANINGLESS: Mapping[str, str] = {
    key: remedy
    for remedy, keys in {
        "give seeds": "discover mdns",
        "give bind": "interface serf_lan",
        "give advertise": "advertise_addr_ipv4 advertise_addr_ipv6 advertise_addrs",
        "give tags": "node_meta",
        "the log goes to standard error, which systemd keeps": """
            enable_syslog syslog_facility log_file log_rotate_bytes log_rotate_duration
            log_rotate_max_files""",
        "seeds are tried until one answers": "retry_max retry_max_attempts",
        "metrics_addr serves Prometheus": "statsite_addr statsite_prefix statsd_addr telemetry",
        "the page is at /ui where http is served": "ui ui_config ui_content_path ui_dir",
        "give http and dns, each an address": "client_addr addresses",
        "give http, dns and bind, each with its port": "ports",
        "give wan and wan_join to a gateway": """
            retry_join_wan start_join_wan serf_wan advertise_addr_wan advertise_addr_wan_ipv4
            advertise_addr_wan_ipv6 gossip_wan reconnect_timeout_wan retry_interval_wan
            retry_max_wan serf_wan_allowed_cidrs""",
        "give event_handlers": "watches",
        "set probe_interval, suspicion_mult and the others individually": "gossip_lan",
        "": """
            acl_agent_master_token acl_agent_token acl_down_policy acl_enable_key_list_policy
            acl_master_token acl_replication_token acl_token acl_ttl advertise_reconnect_timeout
            ae_interval alt_domain auto_reload_config autopilot bootstrap bootstrap_expect cache
            check_deregister_interval_min check_output_max_size check_reap_interval
            check_update_interval cloud config_entries connect default_query_time
            disable_anonymous_signature disable_host_node_id
            disable_http_unprintable_char_filter disable_keyring_file disable_remote_exec
            disable_update_check discard_check_output discovery_max_stale dns_config domain
            enable_acl_replication enable_agent_tls_for_checks enable_central_service_config
            enable_debug experiments http_api_response_headers http_config license_path limits
            locality max_query_time node_id non_voting_server partition peering performance
            pid_file primary_datacenter primary_gateways primary_gateways_interval raft_logstore
            raft_protocol raft_snapshot_interval raft_snapshot_threshold raft_trailing_logs
            read_replica recursor recursors reporting request_limits rpc segment segments server
            server_name server_rejoin_age_max session_ttl_min snapshot_agent tagged_addresses
            tls_cipher_suites tls_min_version tls_prefer_server_cipher_suites translate_wan_addrs
            unix_sockets use_streaming_backend xds""",
    }.items()
    for key in keys.split()
}
"""Keys that have no use here, and what to do instead, if there is something."""

_ALSO_SERFS = {
    *("discover", "mdns", "interface", "enable_syslog", "syslog_facility"),
    *("retry_max_attempts", "statsite_addr", "statsd_addr"),
}
_ADDRESSES = {"bind", "advertise"}
_CONSULS = {"datacenter", "data_dir", *CONSUL, *PROTECTING, *MEANINGLESS, *OF_DEFINITIONS}


def is_consuls(file: ConfigFile) -> bool:
    """Whether a file has keys that a Serf agent's cannot have."""
    return file.is_foreign and not file.values.keys().isdisjoint(_CONSULS - _ALSO_SERFS)


def port_of_consul(file: ConfigFile) -> int:
    """Where an agent with this file would be a member, if it were Consul's; 0: it is not."""
    if not is_consuls(file):
        return 0
    ports = file.values.get("ports")
    port = ports.get("serf_lan") if isinstance(ports, Mapping) else None
    return port if isinstance(port, int) and port > 0 else 8301


def settings_in(file: ConfigFile, found: Findings) -> Iterator[tuple[str, object, str]]:
    """The settings of a file: our name for each, its value, and its place."""
    names = {**CONSUL, **SERF} if file.is_foreign else {}
    # Two keys mean something else to Consul: the version of its own protocol, and a key for TLS.
    meaningless = {**MEANINGLESS, "protocol": ""} if is_consuls(file) else MEANINGLESS
    has_tls = not file.values.keys().isdisjoint(("cert_file", "encrypt"))
    protecting = PROTECTING | {"key_file"} if has_tls else PROTECTING
    for key, value in file.values.items():
        place = f"{file.place(key)}: {key}"
        if key in OF_DEFINITIONS:
            continue
        if key in protecting or _limits_http(key, value):
            if _is_on(value):
                text = "protects Consul's agents and does nothing here: remove it, and give a key"
                found.faults[place] = text
        elif key in meaningless and (file.is_foreign or key not in ALL):
            yield from ((name, "off", place) for name in _switched_off(key, value))
            remedy = f": {meaningless[key]}" if meaningless[key] else ""
            found.warnings.append(f"{place} does nothing here{remedy}")
        elif key in names or key in ALL:
            name = names.get(key, key)
            try:
                value = OTHERWISE.get(key, _as_it_is)(value)
                if name in _ADDRESSES:
                    value = filled(value)
                elif name == "seeds":
                    value = _hosts(value, place, found)
            except ValueError as error:
                found.faults[place] = str(error)
            else:
                yield name, value, place
        else:
            found.faults[place] = _unknown(key, names)


def _as_it_is(value: object) -> object:
    return value


def _is_on(value: object) -> bool:
    """Whether something protects, or anything in it."""
    if isinstance(value, Mapping):
        return value.get("enabled") is not False and any(map(_is_on, value.values()))
    if isinstance(value, list):
        return any(map(_is_on, value))
    return value not in ("allow", "", None, False)


def _limits_http(key: str, value: object) -> bool:
    """Whether it is Consul's list of routes that are closed, or of who may write."""
    lists = {"block_endpoints", "allow_write_http_from"}
    return key == "http_config" and isinstance(value, Mapping) and not lists.isdisjoint(value)


def _switched_off(key: str, value: object) -> list[str]:
    """The servers that Consul's `ports` turn off, with a port of -1."""
    if key != "ports" or not isinstance(value, Mapping):
        return []
    return [name for name in ("http", "dns") if value.get(name) == -1]


def _hosts(seeds: object, place: str, found: Findings) -> object:
    """Seeds without those that Consul asks clouds and programs for."""
    if isinstance(seeds, bool):
        return []  # in old files it is a switch
    if not isinstance(seeds, list):
        return seeds
    asked = [seed for seed in seeds if isinstance(seed, str) and "=" in seed]
    found.left_out += (
        f"{place}: {seed!a:.60} cannot be used to find seeds here: list the hosts" for seed in asked
    )
    return [filled(seed) for seed in seeds if seed not in asked]


def _unknown(key: str, names: Mapping[str, str]) -> str:
    everywhere = {**CONSUL, **SERF}
    if key in everywhere:
        return f"there is no such setting in TOML files; it is called {everywhere[key]} here"
    near = difflib.get_close_matches(key.lower().replace("-", "_"), [*ALL, *names], 1, 0.5)
    return "there is no such setting" + (f"; did you mean {near[0]}?" if near else "")
