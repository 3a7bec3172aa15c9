"""Helpers for testing the WebSocket gateway. Importing this package makes those of tests/integration importable."""
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path.append(str(ROOT / "tests" / "integration"))
