"""Writes the figures of bench/gates into docs/performance.md and docs/internals/benchmarks.md.

    python -m bench.reports.performance_page

Runs all benchmarks first; with `--last-run` it takes what the last run left in build/bench. The
pages are not written if a figure misses its gate, or was not measured.
"""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import Any

from bench.support import counts, manual, tables
from bench.support.figures import Figures, Result, rounded

ROOT = Path(__file__).resolve().parents[2]
FIGURES = ROOT / "build" / "bench" / "figures.json"
PICTURES = ROOT / "docs/internals/pictures"
WIDTH, LABELS, ROW = 720, 230, 26
FOR_USERS = (
    *("function_grpc", "call_int*", "blocking_call", "store_folder_48", "store_postgres_48"),
    *("serial_call", "slowest_field", "cache_hit", "limit_busy", "limit_new"),
    *("echo_1kb_tls_*", "echo_100kb_tls_*", "echo_1mb_bytes_tls_grpc"),
    *("routing_httpx", "routing_aiohttp", "routing_requests"),
    *("flask_request", "worker_start", "worker_start_key"),
)
"""Patterns of the figures in docs/performance.md."""
FOR_CONTRIBUTORS = (
    *("throughput_encrypted", "*_1000_go", "ping_kinship", "sealed_evp", "sealed_cryptography"),
    *("exchange_go", "record_memory", "record_join", "store_memory", "look_alive", "look_owner"),
    *("request_concurrent", "fresh_1mb_tls_asyncio", "dns_echo", "node_start"),
)
"""Patterns of the figures in docs/internals/benchmarks.md."""


def bars(name: str, title: str, unit: str, values: Mapping[str, float]) -> str:
    """Writes a picture of horizontal bars; returns the line of Markdown that shows it."""
    most = max(values.values())
    height = ROW * (len(values) + 1) + 14
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        'font-family="sans-serif" font-size="13">',
        f'<rect width="{WIDTH}" height="{height}" fill="#ffffff"/>',
        f'<text x="8" y="18" font-weight="bold">{title}</text>',
    ]
    for row, (label, value) in enumerate(values.items(), start=1):
        top, length = ROW * row + 4, (WIDTH - LABELS - 110) * value / most
        lines += [
            f'<text x="{LABELS - 8}" y="{top + 14}" text-anchor="end">{label}</text>',
            f'<rect x="{LABELS}" y="{top}" width="{length:.1f}" height="18" fill="#3b6ea5"/>',
            f'<text x="{LABELS + length + 6:.1f}" y="{top + 14}">{rounded(value)} {unit}</text>',
        ]
    PICTURES.mkdir(parents=True, exist_ok=True)
    (PICTURES / f"{name}.svg").write_text("\n".join([*lines, "</svg>", ""]))
    return f"![{title}](pictures/{name}.svg)"


def microseconds(values: Mapping[str, float]) -> dict[str, float]:
    return {label: value / 1000 for label, value in values.items()}


def swarm(runs: Mapping[str, Mapping[str, float]]) -> dict[str, float]:
    phases = {
        "joined_cpu": "until all see all",
        "rest_cpu": "a second at rest",
        "death_cpu": "until all see a death",
    }
    return {
        f"{phase}, {who}": run[name] for name, phase in phases.items() for who, run in runs.items()
    }


def pictures(extra: Mapping[str, Any]) -> list[str]:
    order = ("C, bare echo", "C", "uvloop, all envelopes", "asyncio, all envelopes", "asyncio")
    ping = {name: extra["ping"][name] for name in order}
    known = {
        f"{int(size):,} members": cost for size, cost in extra["core_known_by_members"].items()
    }
    merge = {
        f"{int(size):,} members": cost
        for size, cost in sorted(extra["merge_by_members"].items(), key=lambda each: int(each[0]))
    }
    claims = {
        f"{kind} claims, {int(size):,} members, {who}": cost
        for kind in ("known", "new")
        for size, costs in extra[f"claims_{kind}"].items()
        for who, cost in costs.items()
    }
    return [
        bars(
            "ping", "A ping and its ack, with other drivers and settings", "us", microseconds(ping)
        ),
        bars(
            "claims",
            "A ping with five alives, until the node is idle (only Go compresses)",
            "us",
            microseconds(claims),
        ),
        bars("members", "The core alone: a ping with five known alives", "ns", known),
        bars("envelopes", "The core alone: a ping, by envelope", "ns", extra["envelopes"]),
        bars("merge", "Merge of a whole table, a member", "ns", merge),
        bars("memory", "Memory of 100,000 members, a member", "bytes", extra["memory"]),
        bars(
            "busy_ping",
            "A ping beside a thread that burns CPU, median",
            "us",
            microseconds({f'driver="{name}"': cost for name, cost in extra["busy"].items()}),
        ),
        bars(
            "swarm",
            "100 nodes in one process, with default settings: processor time",
            "s",
            swarm(extra["swarm"]),
        ),
    ]


def table(results: Sequence[Result], patterns: Sequence[str]) -> str:
    shown = (it for it in results if any(fnmatch(it.figure.name, pattern) for pattern in patterns))
    rows = (f"| {what} | {measured} |" for what, measured, *_ in map(tables.cells, shown))
    return "\n".join(["| what | measured |", "|---|---|", *rows])


def main() -> None:
    if "--last-run" not in sys.argv[1:]:
        done = subprocess.run([sys.executable, "-m", "bench", "--all"], cwd=ROOT, check=False)
        if done.returncode != 0:
            raise SystemExit("the pages are not written")
    run: dict[str, Any] = json.loads(FIGURES.read_text())
    figures = Figures(counts.expected())
    figures.samples = {name: each["samples"] for name, each in run["figures"].items()}
    if figures.missed() or figures.absent():
        absent = (f"not measured: {name}" for name in figures.absent())
        raise SystemExit(
            "\n".join([*absent, *tables.verdict(figures), "the pages are not written"])
        )
    day = time.strftime("%Y-%m-%d", time.localtime(FIGURES.stat().st_mtime))
    origin = f"Measured on {day}: {run['machine']}; built for {run['build']}."
    results = figures.results()
    manual.write("performance.md", "measured", f"{table(results, FOR_USERS)}\n\n{origin}")
    parts = table(results, FOR_CONTRIBUTORS), origin, *pictures(run["extra"])
    manual.write("internals/benchmarks.md", "measured", "\n\n".join(parts))


if __name__ == "__main__":
    main()
