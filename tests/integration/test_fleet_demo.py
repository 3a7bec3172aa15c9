"""deploy/examples/fleet/run, as a user starts it."""
import json
import os
import pathlib
import shutil
import signal
import subprocess

import admin
import lib

RUN = str(pathlib.Path(__file__).resolve().parents[2] / "deploy" / "examples" / "fleet" / "run")


def processes_that_name(text):
    found = []
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        try:
            found += [path] if text.encode() in path.read_bytes() else []
        except OSError:  # it has exited
            pass
    return found


def test_page_shows_failing_uplinks_and_interrupt_leaves_nothing(world):
    if not shutil.which("ip") or subprocess.run(["unshare", "-rn", "true"], capture_output=True).returncode != 0:
        raise lib.Skip("cannot create a network namespace")
    scratch = world.path("tmp")
    os.mkdir(scratch)
    demo = lib.Program([RUN, "--vehicles", "2", "--phase", "2"], env={**world.env, "TMPDIR": scratch})
    try:
        port = int(demo.out.wait_match(r"Open http://127.0.0.1:(\d+)/ ")[1])
        assert "<title>twofold" in admin.request(port, "/")[1]
        assert admin.request(port, "/api/v1/invite", "POST")[0] == 403

        def status():
            return json.loads(admin.request(port, "/api/v1/status")[1])

        def states():
            return {row["name"]: row["state"] for row in status().get("fleet", {}).get("peers", [])}
        lib.until(lambda: {c["name"] for c in status()["channels"] if c["head"]} == {"cars/car1/gps", "cars/car2/gps"})
        lib.until(states, lambda now: now["car1"] == "up" and now["car2"] in ("degraded", "down"))
        assert processes_that_name(scratch)
    finally:
        demo.signal(signal.SIGINT)
        demo.ends(lib.OK)
    assert not os.listdir(scratch) and not processes_that_name(scratch)


def test_missing_program_is_reported(world):
    demo = lib.Program([RUN], env={**world.env, "TWOFOLD": world.path("absent"), "TMPDIR": world.folder})
    assert "absent" in demo.ends(1)[1] and "Traceback" not in demo.err.text()
    assert not os.listdir(world.folder)


lib.main(globals())
