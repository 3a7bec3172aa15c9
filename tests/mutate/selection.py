"""The sources of a path, and those of its tests in tests/areas.txt that are quick enough to judge a mutant."""
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/runner"))
import areas  # noqa: E402

# With these arguments, each takes seconds at most. The simulations of whole nodes are missing: the linker wraps their
# threads, and that does not reach into shared libraries.
SIMULATIONS = ["sim_refs --seeds 1..150", "sim_refs --shape graph --order --seeds 1..100", "sim_link --seeds 1..40",
               "sim_conn --seeds 1..40", "sim_link_cases", "sim_link_costs", "sim_link_flows", "sim_link_mtu",
               "sim_link_repair", "sim_link_day --seeds 1", "sim_link_redundancy", "sim_latency --seeds 1..2"]


def sources(path: str) -> list[str]:
    candidates = [ROOT / path, *(ROOT / path).rglob("*")]
    return sorted(str(file.relative_to(ROOT)) for file in candidates if file.suffix == ".c" and file.is_file())


def tests(path: str) -> list[str]:
    """The names of unit tests, and simulations with their arguments."""
    patterns = areas.patterns_of(ROOT, ROOT / path)
    units = sorted(file.stem for file in ROOT.glob("tests/unit/test_*.c"))
    return [test for test in units + SIMULATIONS if areas.matches(test.split()[0], patterns)]
