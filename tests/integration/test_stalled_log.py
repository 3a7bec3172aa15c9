"""A log reader that stalls stops neither the relay's service nor its shutdown."""
import os
import signal

import lib


def test_o4_a3_relay_serves_and_exits_with_a_full_log_pipe(world):
    os.mkfifo(world.path("log"))
    with open(os.open(world.path("log"), os.O_RDWR | os.O_NONBLOCK), "wb", buffering=0) as pipe:
        while pipe.write(b"." * 4096):
            pass
        relay = lib.Relay(["sh", "-c", 'exec "$@" 2>"$0"', world.path("log"), lib.TWOFOLD, "relay", "--print-uri",
                           "--listen", "127.0.0.1:0", "--accept", "any", "--data", world.path("relay"),
                           "-c", world.write("relay.conf", "")], world.env)
        world.programs.append(relay)
        world.write("relay.conf", "invalid")
        relay.signal(signal.SIGHUP)
        world.pub(relay.uri, "c", "hello").succeeds()
        relay.signal(signal.SIGTERM)
        relay.ends(lib.OK)


lib.main(globals())
