"""The settings of an agent, once it is clear that it can start with them."""

from __future__ import annotations

import logging
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import gossip
from gossip._settings import declared
from gossip.agent.config.definitions import NOTHING, Defined, Written, defined
from gossip.agent.config.findings import Findings
from gossip.agent.kind import Kind, kind_of
from gossip.agent.settings import OF_NODE, OWN, RPC_KEYS, Own
from gossip.agent.words import SettingsError, option_of
from gossip.config import Config

COALESCING = {
    "coalesce_period": 3.0,
    "quiescent_period": 1.0,
    "user_coalesce_period": 3.0,
    "user_quiescent_period": 1.0,
}
_ONLY_OF_NODES = OF_NODE.keys() - declared(Config).keys()
_NEED_STATE = {"dns", "http", "raft", "wan"}
_GUARDS = {"http_token_file", "http_read_token_file", "http_service_token_file", "identity"}
_USUAL = {"http": "127.0.0.1:8500", "dns": "127.0.0.1:8600", "rpc_addr": "127.0.0.1:7373"}
"""What an agent serves if nothing else is said."""
_NEED_A_NODE = {"coalesce", "event_handlers", "handler_timeout", "tags_file"} | _NEED_STATE


@dataclass(frozen=True, slots=True)
class Settings:
    """The given values, by the names of the settings.

    places: where each was given, unless by a flag. own: those of the agent itself. kind: which kind
    of member it is. defined: the services and checks of its files. usual: the servers that nobody
    chose. first_keys: what fills a new keyring file. left_out, warnings: see `Findings`.
    """

    values: Mapping[str, Any]
    places: Mapping[str, str]
    own: Own
    kind: Kind
    defined: Defined = NOTHING
    usual: Collection[str] = ()
    first_keys: Mapping[str, Any] = field(default_factory=dict)
    left_out: Sequence[str] = ()
    warnings: Sequence[str] = ()

    def tell(self, log: logging.Logger) -> None:
        """Logs what they leave out, and what does nothing."""
        for text in self.left_out:
            log.error("%s", text)
        for text in self.warnings:
            log.warning("%s", text)

    def node(self, *, bare: bool = False) -> Config:
        """The configuration of its node: a `NodeConfig` unless it is a bare member. bare: whether
        one that is free to choose is one.

        Raises SettingsError.
        """
        settings, extra = gossip.Config, {}
        if not bare and self.kind is not Kind.BARE:
            settings, extra = gossip.NodeConfig, self._of_nodes()
        given = {
            name: value
            for name, value in self.values.items()
            # An empty variable in `--snapshot "$SNAPSHOT"` gives no path.
            if name in declared(settings) and (value != "" or name not in _ONLY_OF_NODES)
        }
        try:
            config: Config = getattr(settings, self.own.profile)(**{**extra, **given})
        except gossip.ConfigError as error:
            raise SettingsError(error.problems, self.places) from None
        return config

    def on_trial(self) -> Settings:
        """For an agent that never lives: it writes nothing, neither files nor a log."""
        values = dict(self.values)
        if self.first_keys and not Path(values["keyring_file"]).expanduser().exists():
            values = {**values, "keyring_file": None, **self.first_keys}
        own = replace(self.own, data_dir=None, log_file=None)
        return replace(self, values=values, own=own, first_keys={}, left_out=(), warnings=())

    def _of_nodes(self) -> dict[str, object]:
        """What a node of an agent has otherwise than one of a program."""
        if self.values.get("meta"):
            raise SettingsError({"meta": "a Serf member has tags instead; give --tag"}, self.places)
        needing = (getattr(self.own, name) for name in _NEED_STATE)
        needs_state = any((self.defined, self.values.get("state_path"), *needing))
        return {
            "delegate_protocol_version": 5,  # as Serf's agent
            **(COALESCING if self.own.coalesce else {}),
            **({"state": True} if needs_state else {}),
        }


def judge(
    values: Mapping[str, Any],
    places: Mapping[str, str],
    found: Findings,
    *,
    written: Sequence[Written],
    of_serf: bool,
    first_keys: Mapping[str, Any],
    is_encrypted: bool,
) -> Settings:
    """The settings, if they can be used. Raises SettingsError, which names all faults.

    values, places: the given settings, and where. written: what files define. of_serf: whether a
    file may be one of a Serf or Consul agent. is_encrypted: whether the pool has a key.
    """

    def fault(name: str, text: str) -> None:
        found.faults.setdefault(places.get(name) or option_of(name), text)

    own_values = {name: values[name] for name in OWN.keys() & values.keys()}
    for name, value in [*own_values.items()]:
        problem = OWN[name].kind.problem(value)
        if problem is not None:
            fault(name, problem)
            del own_values[name]
    needing = any(values.get(name) for name in _ONLY_OF_NODES | _NEED_A_NODE)
    kind = kind_of(values, needing or of_serf or bool(written))
    usual = _usual(values, kind, is_encrypted, found.warnings)
    own = Own(**{**usual, **own_values})
    if own.identity and own.rpc_addr and not own.rpc_auth_file:
        text = "with --identity, commands need rpc_auth_file: they can read the pool's key"
        fault("rpc_addr" if "rpc_addr" in values else "rpc_auth", text)
    scripts = own.enable_local_script_checks or own.enable_script_checks
    settings = Settings(
        values=values,
        places=places,
        own=own,
        kind=kind,
        defined=defined(written, scripts, found),
        usual=usual,
        first_keys=first_keys,
        left_out=found.left_out,
        warnings=found.warnings,
    )
    try:
        settings.node()
    except SettingsError as error:
        for name, text in error.problems.items():
            fault(name, text)
    found.refuse()
    return settings


def _usual(
    values: Mapping[str, Any], kind: Kind, is_encrypted: bool, warnings: list[str]
) -> Mapping[str, str]:
    """The servers that an agent has although nobody has chosen them, and where."""
    if values.get("serve") is False:
        return {}
    is_old = values.get("delegate_protocol_version") in (0, 1, 2)
    has_state = kind is not Kind.BARE and values.get("state") is not False and not is_old
    usual = (_USUAL.keys() if has_state else {"rpc_addr"}) - values.keys()
    if "http" in usual and find_spec("aiohttp") is None:
        usual -= {"http"}
        warnings.append("HTTP is not served, as it needs aiohttp: pip install aiohttp")
    if "http" in usual and values.get("enable_script_checks") and not values.get("http_token_file"):
        usual -= {"http"}
        warnings.append(
            "HTTP is not served, as every user of this machine could run programs through it: "
            "give http_token_file"
        )
    is_guarded = is_encrypted or any(values.get(name) for name in _GUARDS)
    if "rpc_addr" in usual and is_guarded and not values.keys() & RPC_KEYS:
        usual -= {"rpc_addr"}  # any user could do by commands what HTTP refuses, as read the keys
        warnings.append("commands are off: give rpc_auth_file")
    return {name: _USUAL[name] for name in usual}
