"""The plot of tests/bench/traces: the delay of alarms over time, on a logarithmic scale."""
import math

from traces_report import BOND, percentile
from traces_run import ALARM_INTERVAL, Result

WIDTH, HEIGHT, LEFT, RIGHT, TOP, BOTTOM = 760, 380, 64, 740, 112, 336
LEAST, MOST = 0.02, 30  # seconds
STEP = 5  # alarms for each point, which shows the worst of them
LEGEND_ROWS = 3
SERIES = {"idle": ("Limit, on idle links", "#8a8a8a"), "mptcp": ("MPTCP", "#b36bb0"), "tcp": ("TCP", "#e08a1e"),
          "tcp-each": ("TCP on each uplink", "#c62828"), BOND: ("twofold, bond=yes", "#2e9e6b"),
          "twofold": ("twofold", "#1565c0")}


def height_of(delay: float) -> float:
    return BOTTOM - (BOTTOM - TOP) * math.log(min(max(delay, LEAST), MOST) / LEAST) / math.log(MOST / LEAST)


def text(x: float, y: float, words: str, more: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {more}>{words}</text>'


def draw(results: dict[str, Result], seconds: int, has_backlog: bool) -> str:
    scale = (RIGHT - LEFT) / seconds
    title = "Delay of alarms" + " beside a backlog" * has_backlog + ", with two uplinks and CUBIC"
    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" width="{WIDTH}" '
             f'height="{HEIGHT}" font-family="sans-serif" font-size="13" fill="#222">',
             f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#fff"/>', text(LEFT, 24, title, 'font-size="16"'),
             text((LEFT + RIGHT) / 2, HEIGHT - 8, "Seconds of the recording", 'text-anchor="middle"')]
    for delay in 0.03, 0.1, 0.3, 1, 3, 10:
        parts += [f'<path d="M{LEFT} {height_of(delay):.0f}H{RIGHT}" stroke="#e4e4e4"/>',
                  text(LEFT - 8, height_of(delay) + 4, f"{delay:g} s", 'text-anchor="end"')]
    for second in range(0, seconds + 1, 10 * math.ceil(seconds / 120)):
        parts.append(text(LEFT + second * scale, BOTTOM + 16, str(second), 'text-anchor="middle"'))
    shown = [name for name in SERIES if name in results]
    for place, name in enumerate(shown, 1):
        (label, color), delays = SERIES[name], results[name].alarms
        points = " ".join(f"{LEFT + at * ALARM_INTERVAL * scale:.0f},{height_of(max(delays[at:at + STEP])):.0f}"
                          for at in range(0, len(delays), STEP))
        column, row = divmod(len(shown) - place, LEGEND_ROWS)
        x, y = LEFT + column * (RIGHT - LEFT + 80) // 2, 46 + 20 * row
        rate = f", {results[name].rate / 1e6:.1f} Mbit/s" if results[name].rate else ""
        parts += [f'<polyline points="{points}" fill="none" stroke="{color}" stroke-width="1.5"/>',
                  f'<path d="M{x} {y}h16" stroke="{color}" stroke-width="3"/>',
                  text(x + 21, y + 4, f"{label}: p99 {1000 * percentile(delays, 0.99):,.0f} ms{rate}")]
    return "\n".join([*parts, "</svg>\n"])
