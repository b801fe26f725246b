"""`gossip services`: lists the pool's services or their instances."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any

import click

from gossip._admin.service_list import list_services
from gossip._util.text import counted, one_line
from gossip.catalog import Catalog
from gossip.cli import _options
from gossip.cli._agentless_fallback import LocalPool, call_agent_or_node
from gossip.cli._output import Output, output
from gossip.cli._remote_catalog import catalog_at
from gossip.cli._seed_options import run_on_seed


@click.command("services")
@click.argument("name", required=False, default="")
@_options.seed
@_options.key_file
@_options.label
@_options.rpc
@output
def command(
    rpc: _options.Rpc, out: Output, name: str, seed: str | None, key_file: str | None, label: str
) -> None:
    """List the services of the pool, or the instances of one; exit 1 if NAME does not exist.

    \b
      gossip services
      gossip services web

    Without an agent, a node of this machine is asked. --key-file and --label apply to that node,
    and to --seed.
    """
    response = _ask(rpc, name, seed, key_file, label)
    has_agent = not isinstance(response, Catalog)
    found = (response if has_agent else list_services(response, name))["services"]
    summary = summarize(found)
    if out.as_json:
        out.json({"services": found})
    elif name and found:
        rows = [
            (
                each["node"],
                each["id"],
                _format_address(each),
                each["status"],
                _tags(each),
                _reason(each, has_agent),
            )
            for each in found
        ]
        out.table(("NODE", "ID", "ADDRESS", "STATUS", "TAGS", "REASON"), rows)
    elif not name:
        out.table(("NAME", "PASSING", "TAGS"), summary)
    if name and not found:
        raise click.ClickException(f"there is no service {name!r} in this pool")
    if not name:
        out.summary(counted(len(summary), "service"))


def _ask(rpc: _options.Rpc, name: str, seed: str | None, key_file: str | None, label: str) -> Any:
    """Returns the JSON response of the agent, or else the catalog of a node."""
    if seed is not None:
        _, catalog = run_on_seed(seed, key_file, label, catalog_at)
        return catalog
    result = call_agent_or_node(rpc, lambda it: it.ask("services", name=name), key_file, label)
    if not isinstance(result, LocalPool):
        return result
    assert result.address is not None
    return asyncio.run(catalog_at(result.address, result.keys, result.label))


def summarize(found: Sequence[Mapping[str, Any]]) -> list[tuple[str, str, str]]:
    """Returns one summary row per service. As in lookups, the case of a name does not matter."""
    services = defaultdict(list)
    for each in found:
        services[each["service"].lower()].append(each)
    return [
        (
            max(each["service"] for each in instances),  # prefers lowercase
            f"{sum(each['status'] == 'passing' for each in instances)}/{len(instances)}",
            " ".join(sorted({tag for each in instances for tag in each["tags"]})),
        )
        for _, instances in sorted(services.items())
    ]


def _format_address(instance: dict[str, Any]) -> str:
    host, port = instance["address"], instance["port"]
    if not port:
        return str(host)
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _reason(instance: dict[str, Any], has_agent: bool) -> str:
    """Joins the output of the instance's failing checks."""
    failing = [each for each in instance["checks"] if each["status"] != "passing"]
    return "; ".join(_check_text(each, has_agent) for each in failing)


def _check_text(check: dict[str, Any], has_agent: bool) -> str:
    text = one_line(check["output"] or check["notes"] or check["name"])
    if check["id"] == "serfHealth" and not has_agent:
        return text.replace("Agent", "Member")  # to Consul, each member is an agent
    return text


def _tags(instance: dict[str, Any]) -> str:
    return " ".join(instance["tags"])
