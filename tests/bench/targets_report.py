"""The rows and targets of tests/bench/targets, as a Markdown table and an SVG chart."""
import math
import os
import platform
import re
import subprocess
import textwrap
from dataclasses import dataclass
from pathlib import Path
from xml.sax.saxutils import escape

import bench

Figures = dict[str, float]
Results = dict[tuple[str, str], list[Figures]]  # (case, system) -> runs

OURS, REDIS, JETSTREAM, NATS = "twofold", "Redis", "JetStream", "core NATS"
REDIS_TLS = "Redis over TLS"
OTHER = "other build"
SELF = "window 1000"  # compares with twofold's own short run
RATE, CPU = "acked_per_s", "server_cpu_s_per_M"
BEGIN, END = "<!-- begin: written by tests/bench/targets -->\n", "<!-- end -->\n"


@dataclass(frozen=True)
class Row:
    """A target bounds the ratio to the base, or the value itself if there is no base."""
    title: str
    case: str
    key: str
    base: str = ""
    least: float = 0
    most: float = 0

    def values(self, results: Results) -> tuple[float, float]:
        def median(case: str, system: str, key: str) -> float:
            return bench.median([run[key] for run in results.get((case, system), [])])

        base = median("1000", OURS, RATE) if self.base == SELF else median(self.case, self.base, self.key)
        return median(self.case, OURS, self.key), base or math.nan

    def ratios(self, results: Results, system: str) -> list[float]:
        """Of each run to the system's run beside it."""
        case, system, key = ("1000", OURS, RATE) if system == SELF else (self.case, system, self.key)
        pairs = zip(results[self.case, OURS], results.get((case, system), []))
        return [ours[self.key] / theirs[key] for ours, theirs in pairs] or [math.nan]

    def cells(self, results: Results) -> list[str]:
        value, base = self.values(results)
        ratios = self.ratios(results, self.base)
        judged = bench.median(ratios) if self.base else value
        comparison = [f"{self.base}: {number(base)}", spread(ratios)] if self.base else ["", ""]
        cells = [self.title, number(value), *comparison]
        if not (self.least or self.most):
            return [*cells, "", ""]
        target = f"{'≥' if self.least else '≤'} {self.least or self.most:,g}{' ×' if self.base else ''}"
        met = judged >= self.least if self.least else judged <= self.most
        return [*cells, target, "" if math.isnan(judged) else "Yes" if met else "No"]


ROWS = [
    Row("Acked sends/s, window 1000", "1000", RATE, REDIS, least=3),
    Row("Acked sends/s, window 1000", "1000", RATE, JETSTREAM, least=1.5),
    Row("Acked sends/s, window 32", "32", RATE, REDIS, least=1.35),
    Row("Acked sends/s, window 32, 16 connections", "32x16", RATE, REDIS),
    Row("Acked sends/s, window 32, 16 connections", "32x16", RATE, REDIS_TLS, least=0.9),
    Row("Acked sends/s, window 8, 64 connections", "8x64", RATE, REDIS),
    Row("Acked sends/s, window 8, 64 connections", "8x64", RATE, REDIS_TLS, least=0.9),
    Row("Acked sends/s, window 1", "1", RATE, REDIS),
    Row("Acked sends/s, window 1", "1", RATE, REDIS_TLS),
    Row("Server CPU per send, window 1 (µs)", "1", CPU, REDIS),
    Row("Server CPU per send, window 1 (µs)", "1", CPU, REDIS_TLS),
    Row("p99 wait for an ack, window 32 (µs)", "32", "ack_p99_us", REDIS, most=1.2),
    Row("Acked sends/s, 1 KiB, window 1000", "1KiB", RATE, JETSTREAM, least=1.2),
    Row("Replayed messages/s", "replay", "replayed_per_s", REDIS, least=1.2),
    Row("Server CPU per delivery, 1 to 10 (µs)", "fan-out", CPU, NATS, most=1),
    Row("Bytes written per message, window 1000", "1000", "device_B", most=400),
    Row("Bytes written per message, one a second", "sparse", "device_B", most=8192),
    Row("Memory per idle connection (KiB)", "idle", "rss_KiB_per_connection", most=32),
    Row("`pub` with defaults, messages/s", "commands", "pub"),
    Row("`sub` with defaults, messages/s", "commands", "sub"),
    Row("Acked sends/s through a mesh circuit", "circuit", RATE, SELF),
    # The long cases run once, minutes after their reference. Their ratios vary too much to have a target.
    Row("Acked sends/s for 60 s", "sustained", RATE, SELF),
    Row("Peak RSS in those 60 s (MiB)", "sustained", "peak_MiB", most=128),
    Row("Acked sends/s with 10 million stored", "filled", RATE, SELF),
    Row("Peak RSS with 10 million stored (MiB)", "filled", "peak_MiB", most=128),
]


def number(value: float) -> str:
    return "not measured" if math.isnan(value) else f"{float(f'{value:.3g}'):,.10g}"


def spread(ratios: list[float]) -> str:
    return f"{bench.median(ratios):.2f}" + (f" ({min(ratios):.2f} to {max(ratios):.2f})" if len(ratios) > 1 else "")


def beside(results: Results) -> str:
    rows = {row.title: spread(row.ratios(results, OTHER)) for row in ROWS if (row.case, OURS) in results}
    return "\n".join(bench.table(["Measure", "Relative to the other build"], [list(row) for row in rows.items()]))


def version(server: str) -> str:
    return re.findall(r"\d+\.\d+\.\d+", subprocess.check_output([bench.program(server), "--version"], text=True))[0]


def markdown(results: Results, command: str, columns: int = 6) -> str:
    """The last two columns have the targets."""
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M) or [platform.machine()]
    foreign = [run["foreign"] for (case, _), runs in results.items() for run in runs
               if "foreign" in run and case != "circuit"]  # there the forwarding relay would count as other work
    method = (f"Servers and clients shared {os.cpu_count()} cores ({models[0]}). Other work took a median of "
              f"{bench.median(foreign):.2f} cores. The peers were Redis {version('redis-server')} and NATS "
              f"{version('nats-server')}. A ratio is the median and range of alternating runs.")
    rows = [["Measure", OURS, "Compared with", "Ratio", "Target", "Met"], ["---"] * 6,
            *(row.cells(results) for row in ROWS if (row.case, OURS) in results)]
    return "\n".join([*(f"| {' | '.join(row[:columns])} |" for row in rows), "", f"Measured with `{command}`.",
                      textwrap.fill(method, 120), ""])


def chart(results: Results) -> str:
    """One bar for each comparison with a peer. Costs are inverted, so that a longer bar is always better."""
    bars = []
    for row in ROWS:
        if row.base in (REDIS, JETSTREAM, NATS):
            ratio = bench.median(row.ratios(results, row.base))
            label = f"{row.title.removesuffix(' (µs)')}, vs {row.base}"
            is_rate = row.key.endswith("_per_s")
            bars.append((label, ratio if is_rate else 1 / ratio))
    left, top, step = 370, 60, 26
    bottom = top + step * len(bars)
    scale = 330 / max(1.5, *(ratio for _, ratio in bars))
    title = "twofold relative to other brokers"
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" width="780" height="{bottom + 28}" role="img" '
             'font-family="sans-serif" font-size="13" fill="#222">',
             f"<title>{title}</title>", '<rect width="100%" height="100%" fill="#fff"/>',
             f'<text x="16" y="24" font-size="16" font-weight="bold">{title}</text>',
             '<text x="16" y="44">Longer is better (CPU and waits are inverted). Window: messages in flight.</text>']
    for i, (label, ratio) in enumerate(bars):
        y = top + step * i
        parts += [f'<text x="{left - 8}" y="{y + 14}" text-anchor="end">{escape(label)}</text>',
                  f'<rect x="{left}" y="{y}" width="{ratio * scale:.0f}" height="18" '
                  f'fill="{"#2b7bba" if ratio >= 1 else "#e0913a"}"/>',
                  f'<text x="{left + max(ratio, 1) * scale + 6:.0f}" y="{y + 14}">{ratio:.2f} ×</text>']
    parts += [f'<path d="M{left + scale:.0f} {top - 6}V{bottom}" stroke="#222" stroke-dasharray="3"/>',
              f'<text x="{left + scale:.0f}" y="{bottom + 16}" text-anchor="middle">equal</text>', "</svg>", ""]
    return "\n".join(parts)


def write(docs: Path, table: str, svg: str) -> None:
    page = docs / "performance.md"
    before, rest = page.read_text(encoding="utf-8").split(BEGIN)
    page.write_text(f"{before}{BEGIN}\n{table}\n{rest[rest.index(END):]}", encoding="utf-8")
    (docs / "performance.svg").write_text(svg, encoding="utf-8")
