"""The tables of tests/bench/traces: each run of each system, and then a summary of twofold's measures."""
import bisect
import collections
import dataclasses
import itertools
import math
from collections.abc import Iterator
from statistics import geometric_mean, median

from traces_run import FAULT_AT, MESSAGE_SIZE, Result, Run

RECOVERED_KBITS = 8000
SINGLES = ("twofold on the first", "twofold on the second")
BOND = "twofold with bond=yes"
LEAST = 0.001  # keeps a geometric mean defined


def percentile(delays: list[float], part: float) -> float:
    return sorted(delays)[math.ceil(part * len(delays)) - 1] if delays else math.inf


def median_run(results: list[Result]) -> Result:
    """The alarms of the run with the median p99, and the median rate."""
    middle = sorted(results, key=lambda each: percentile(each.alarms, 0.99))[len(results) // 2]
    return dataclasses.replace(middle, rate=median(each.rate for each in results))


def spread(delays: list[float]) -> str:
    return "/".join(f"{percentile(delays, part) * 1000:.0f}" for part in (0.5, 0.99, 1))


def recovery_time(run: Run, arrivals: list[float]) -> float:
    """Until the middle of the first second that delivers half of the recovered rate, or else until the end."""
    recovered_at = run.changes[-1][0]
    needed = RECOVERED_KBITS * 1000 / 8 / MESSAGE_SIZE / 2
    for number, at in enumerate(arrivals):
        if at >= recovered_at and bisect.bisect(arrivals, at + 1) - number >= needed:
            return at + 0.5 - recovered_at
    return run.seconds - recovered_at


def longest_pause(run: Run, arrivals: list[float]) -> float:
    times = [FAULT_AT, *(at for at in arrivals if at > FAULT_AT), run.seconds]
    return max(later - earlier for earlier, later in itertools.pairwise(times))


def figures_of(word: str, run: Run, result: Result, beside: dict[str, list[Result]]) -> Iterator[tuple[str, float]]:
    if word == "recover":
        yield "seconds until it carries the backlog", recovery_time(run, result.arrivals)
    if word in ("cut", "crawl", "metered") and result.alarms:
        yield "worst alarm, s", max(result.alarms)
    if word == "metered" and result.alarms:
        yield "median alarm, s", median(result.alarms)
    if word in ("metered", "loss"):
        yield "backlog, Mbit/s", result.rate / 1e6
    if word == "cut":
        yield "longest pause of the backlog, s", longest_pause(run, result.arrivals)
    if word == "addresses":
        yield "IP bytes for a byte of backlog", sum(result.ip_rates) / max(result.rate, LEAST)
    if word in ("spare", "metered"):
        yield "kbit/s on the second uplink", result.ip_rates[1] / 1000
    if word == "alone":
        yield "alarms' p99, s", percentile(result.alarms, 0.99)
    if word == "pair" and "idle" in beside:
        idle = median(percentile(each.alarms, 0.99) for each in beside["idle"])
        yield "alarms' p99 above idle, s", percentile(result.alarms, 0.99) - idle
    if word == "pair" and all(name in beside for name in SINGLES):
        better = max(median(each.rate for each in beside[name]) for name in SINGLES)
        yield "backlog against the better uplink alone", result.rate / max(better, LEAST)
    if word == "pair" and "mptcp" in beside:
        yield "backlog against MPTCP", result.rate / max(median(each.rate for each in beside["mptcp"]), LEAST)
        theirs = median(percentile(each.alarms, 0.99) for each in beside["mptcp"])
        yield "alarms' p99 against MPTCP", percentile(result.alarms, 0.99) / theirs


def print_row(*cells: str) -> None:
    print("|", " | ".join(cells), "|", flush=True)


def describe(values: list[float]) -> str:
    return f"{median(values):.3f} ({min(values):.3f} to {max(values):.3f})" if values else "-"


def mean_of(cases: dict[str, dict[str, list[float]]], system: str) -> str:
    if any(system not in values for values in cases.values()):
        return "-"
    return f"{geometric_mean(max(median(values[system]), LEAST) for values in cases.values()):.3f}"


class Report:
    def __init__(self) -> None:
        # By measure, case and system: a value for each run.
        self.figures: dict[str, dict[str, dict[str, list[float]]]] = collections.defaultdict(dict)
        print_row("Case", "System", "Delay p50/p99/max, ms", "Mbit/s", "Of TCP", "Timer noise, ms")
        print("|---|---|" + "--:|" * 4)

    def add(self, word: str, way: str, links: str, runs: dict[str, Run], results: dict[str, list[Result]]) -> None:
        tcp = median(each.rate for each in results["tcp"]) if "tcp" in results else 0
        for name, repeats in results.items():
            run = runs[name]
            rates = [each.rate for each in repeats if run.load == "backlog" and name != "idle"]
            system = "limit, idle" if name == "idle" else f"{name.removesuffix('-bbr')}, {run.congestion.upper()}"
            print_row(f"{word} {way}, {links}", system,
                      ", ".join(spread(each.load if run.load == "photos" else each.alarms) for each in repeats),
                      ", ".join(f"{rate / 1e6:.2f}" for rate in rates),
                      f"{median(rates) / tcp:.2f}" if rates and tcp else "",
                      f"{max(each.noise for each in repeats) * 1000:.0f}")
            for result in repeats:
                for measure, value in figures_of(word, run, result, results):
                    self.figures[f"{word} {way}: {measure}"].setdefault(links, {}).setdefault(name, []).append(value)

    def print_summary(self, systems: list[str]) -> None:
        print("\nMedians and ranges:\n")
        print_row("Measure", "Case", *systems)
        print("|---|---|" + "--:|" * len(systems))
        for measure, cases in self.figures.items():
            for links, values in cases.items():
                print_row(measure, links, *(describe(values.get(name, [])) for name in systems))
            if len(cases) > 1:
                print_row(measure, "geometric mean", *(mean_of(cases, name) for name in systems))
