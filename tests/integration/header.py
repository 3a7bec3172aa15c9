"""Compares the library with its headers."""
import re
import subprocess


def check_exports(library, include):
    """The library exports exactly the functions that its headers declare."""
    assert "[libtwofold.so.0]" in subprocess.check_output(["readelf", "-d", library], text=True)
    symbols = subprocess.check_output(["nm", "-D", "--defined-only", "--extern-only", "-j", library], text=True).split()
    text = subprocess.check_output(["cc", "-E", "-P", include + "/twofold.h"], text=True)
    declared = set(re.findall(r"^(?!static|typedef|[\s}])[^;{\n]*?\b(tf_\w+)[(\[]", text, re.M))
    exported = {name for name in symbols if not name.startswith("_")}
    assert "tf_node_open" in exported and exported == declared, exported ^ declared
