"""Runs cases of sim_narrow, and fails if one is worse than its record in figures.txt."""
import argparse
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

RECORD = Path(__file__).with_name("figures.txt")
HEAD = "# Written by figures.py --record. Case: p50, p99 and longest delay in ms; % of plain TCP; IP bytes per byte\n"
LINE = re.compile(r"(?m)^(.*?) +p50 +(\d+) p99 +(\d+)/\d+ +max +(\d+) +tcp +(\d+)%.* ip (\S+) back (\S+)")


class Figures(NamedTuple):
    p50: float
    p99: float
    max: float
    tcp: float
    ip: float


def parse(output: str) -> dict[str, Figures]:
    return {name: Figures(*map(float, numbers), float(ip) + float(back))
            for name, *numbers, ip, back in LINE.findall(output)}


def load() -> dict[str, Figures]:
    rows = (line.split(":") for line in RECORD.read_text("ascii").splitlines() if not line.startswith("#"))
    return {name: Figures(*map(float, numbers.split())) for name, numbers in rows}


def save(cases: dict[str, Figures]) -> None:
    rows = (f"{name}: {' '.join(f'{number:g}' for number in cases[name])}\n" for name in sorted(cases))
    RECORD.write_text(HEAD + "".join(rows), "ascii")


def regressions(old: Figures, new: Figures) -> list[str]:
    """A run is deterministic, but a few more bytes in a handshake shift every later packet. The margins allow for that,
    and are widest for the figures that a single lost packet decides."""
    is_worse = {"p50": new.p50 > old.p50 * 1.15 + 5, "p99": new.p99 > old.p99 * 1.25 + 5,
                "max": new.max > old.max * 1.5 + 5, "tcp": new.tcp < old.tcp * 0.95 - 1, "ip": new.ip > old.ip * 1.05}
    return [f"{name} was {getattr(old, name):g}, is {getattr(new, name):g}" for name in is_worse if is_worse[name]]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--record", action="store_true", help="replace the records of these cases")
    parser.add_argument("command", nargs=argparse.REMAINDER, help="sim_narrow and its arguments")
    options = parser.parse_args()
    if not options.command:
        parser.error("the path of sim_narrow is missing")
    done = subprocess.run(options.command, stdout=subprocess.PIPE, text=True)
    found, recorded = parse(done.stdout), load()
    if done.returncode != 0 or f"\n{len(found)} cases, " not in done.stdout:
        print(f"{done.stdout}sim_narrow exited with {done.returncode}, and printed the figures of {len(found)} cases")
        return 1
    if options.record:
        save({**recorded, **found})
        return 0
    failed = 0
    for name, figures in found.items():
        if faults := regressions(recorded[name], figures) if name in recorded else ["it has no record"]:
            print(f"{name}: {'; '.join(faults)}")
            failed += 1
    print(f"{len(found)} cases, {failed} worse than in {RECORD}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
