"""docs/settings.md, from the declarations in `config.py` and `node_config.py`:

python -m tests.unit.settings_page
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path

from gossip import Config, NodeConfig
from gossip._settings import declared
from gossip.agent.settings import OWN, Own
from gossip.agent.words import OPTIONS

PAGE = Path(__file__).resolve().parents[2] / "docs/settings.md"

HEAD = """\
# Every setting

All of these are fields of `gossip.Config` and keyword arguments of `gossip.Memberlist` and
`gossip.Node`. Times are in seconds. A value outside its range raises `gossip.ConfigError`, which
names every wrong setting. `Config.lan()` has the defaults; `Config.wan()` and `Config.local()` use
the same values unless their columns show others.

This page is written by `python -m tests.unit.settings_page`.
"""
OF_NODES = """\
## Only `gossip.Node` and `gossip.NodeConfig`
"""
OTHERWISE = """\
## Other defaults

`NodeConfig` has the same three profiles, and some defaults of its own. `NodeConfig.consul(dc=...)`
is for a member of the pool of a Consul datacenter.
"""

_RELOADED = ", ".join(f"`{name}`" for name, each in declared(NodeConfig).items() if each.reloaded)
OF_AGENT = f"""\
## `gossip agent`

You can give any setting `x_y` as the option `--x-y`, as the variable `GOSSIP_X_Y`, or as the key
`x_y` in a TOML file for `--config-file`. The agent ignores `GOSSIP_RPC_ADDR` and `GOSSIP_RPC_AUTH`,
which are for commands. These options have a different name than their setting:
{", ".join(f"`{option}` ({name})" for name, option in OPTIONS.items())}.
Durations may also be written as `1m30s`. See [operations.md](operations.md#configuration).

A [reload](operations.md#configuration) applies {_RELOADED}, and the settings marked below.

Only the agent has these:
"""

Profiles = Mapping[str, Config]


def table(heads: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    heads = list(heads)
    lines = [heads, ["---"] * len(heads), *rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines)


def shown(config: Config, name: str) -> str:
    value = getattr(config, name, "")
    if value == "" and name != "label":
        return ""
    if isinstance(value, float):
        return f"{value:.10g}"
    return f"`{dict(value) if isinstance(value, Mapping) else value!r}`"


def described(names: Iterable[str], profiles: Profiles) -> str:
    """A row a setting: the default, then what other profiles have instead."""
    settings = declared(type(next(iter(profiles.values()))))
    rows = []
    for name in names:
        default, *others = (shown(profile, name) for profile in profiles.values())
        values = [default, *("" if value == default else value for value in others)]
        kind, sentence, _ = settings[name]
        rows.append([f"`{name}`", *values, kind.range.replace("'", "`"), sentence])
    return table(["setting", *profiles, "range", "meaning"], rows)


def page() -> str:
    profiles: Profiles = {"lan": Config.lan(), "wan": Config.wan(), "local": Config.local()}
    node, consul = NodeConfig(), NodeConfig.consul("dc1")
    common, all_ = declared(Config), declared(NodeConfig)
    others = {name: [shown(each, name) for each in (Config(), node, consul)] for name in all_}
    del others["tags"]  # Consul's have a random id
    agent = Own()
    of_agent = [
        [
            *(f"`{name}`", f"`{getattr(agent, name)!r}`", "yes" if is_reloaded else ""),
            *(kind.range.replace("'", "`"), sentence),
        ]
        for name, (kind, sentence, is_reloaded) in OWN.items()
    ]
    changed = [
        [f"`{name}`", *values] for name, values in others.items() if len({*values} - {""}) > 1
    ]
    return "\n".join(
        [
            HEAD,
            described(common, profiles),
            OF_NODES,
            described([name for name in all_ if name not in common], {"default": node}),
            OF_AGENT,
            table(["setting", "default", "reload", "range", "meaning"], of_agent),
            OTHERWISE,
            table(["setting", "`Config`", "`NodeConfig`", "`NodeConfig.consul`"], changed),
        ]
    )


if __name__ == "__main__":
    PAGE.write_text(page())
