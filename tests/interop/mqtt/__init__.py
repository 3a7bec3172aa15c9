"""Helpers for testing MQTT. Importing this package makes those of tests/integration, and Debian's Paho, importable."""
import pathlib
import sys

ROOT = pathlib.Path(__file__).resolve().parents[3]
sys.path += [str(ROOT / "tests" / "integration"), "/usr/lib/python3/dist-packages"]
