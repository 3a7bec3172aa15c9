"""Runs every seeded simulation on new seeds. Each gets one seed, and then an equal share of the time.
BUILD is a build folder of tests/run."""
import argparse
import dataclasses
import json
import os
import random
import re
import shlex
import subprocess
import sys
import time
from concurrent import futures

# Simulations that are registered with `--seeds A..B` are found automatically. These take their seed in another way.
OTHERS = {
    "sim_dials": lambda seed, command: [f"TF_DIAL_SEED={seed}", "TF_DIAL_SEEDS=1", *command],
    "sim_without_tcp": lambda seed, command: [f"TF_DIAL_SEED={seed}", "TF_DIAL_SEEDS=1", *command],
    "sim_uplinks": lambda seed, command: [f"TF_UPLINK_SEED={seed}", "TF_UPLINK_SEEDS=1", *command],
    "sim_narrow": lambda seed, command: [*command, "--delivery", f"--seed={seed % 100000 + 1}"],
}
HANG = "600"  # seconds for one seed
FIRST_SEEDS = 1 << 28  # some simulations have seeds of 32 bits


@dataclasses.dataclass
class Simulation:
    name: str
    environment: list[str]
    command: list[str]
    seeds: int = 0
    seconds: float = 0
    has_failed: bool = False

    def command_for(self, seed: int) -> list[str]:
        if self.name in OTHERS:
            return ["env", *self.environment, *OTHERS[self.name](seed, self.command)]
        at = self.command.index("--seeds") + 1
        return ["env", *self.environment, *self.command[:at], f"{seed}..{seed}", *self.command[at + 1:]]

    def run_next(self, first: int) -> None:
        command, began = self.command_for(first + self.seeds), time.monotonic()
        done = subprocess.run(["timeout", "--foreground", HANG, *command], stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True, errors="replace")
        self.seconds += time.monotonic() - began
        if done.returncode == 0:
            self.seeds += 1
        else:
            self.has_failed = True
            print(f"{done.stdout[-4000:]}\n{self.name} exited with {done.returncode}", flush=True)


def find(build: str) -> list[Simulation]:
    found = []
    listing = subprocess.check_output(["ctest", "--test-dir", build, "-L", "^sim$", "--show-only=json-v1"])
    for test in json.loads(listing)["tests"]:
        if "command" not in test:
            sys.exit(f"{test['name']} is not built")
        if test["name"] in OTHERS or re.search(r" --seeds \d+\.\.", " ".join(test["command"])):
            properties = {each["name"]: each["value"] for each in test["properties"]}
            found.append(Simulation(test["name"], properties.get("ENVIRONMENT", []), test["command"]))
    return found


def explore(simulations: list[Simulation], first: int, seconds: float, jobs: int) -> None:
    deadline = time.monotonic() + seconds
    running: dict[futures.Future[None], Simulation] = {}
    with futures.ThreadPoolExecutor(jobs) as pool:
        while True:
            due = [each for each in simulations if each not in running.values() and not each.has_failed
                   and (each.seeds == 0 or time.monotonic() < deadline)]
            for each in sorted(due, key=lambda each: each.seconds)[:jobs - len(running)]:
                running[pool.submit(each.run_next, first)] = each
            if not running:
                return
            for done in futures.wait(running, return_when=futures.FIRST_COMPLETED).done:
                done.result()
                del running[done]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build", metavar="BUILD")
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--jobs", type=int, default=os.cpu_count())
    options = parser.parse_args()
    simulations, first = find(options.build), random.randrange(FIRST_SEEDS)
    if not simulations:
        sys.exit(f"{options.build} has no seeded simulation")
    explore(simulations, first, options.seconds, options.jobs)
    failed = [each for each in simulations if each.has_failed]
    for each in simulations:
        print(f"{each.name}: {each.seeds} good seeds from {first} in {each.seconds:.0f} s")
    for each in failed:
        print(f"failed  {each.name}; to replay: {shlex.join(each.command_for(first + each.seeds))}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
