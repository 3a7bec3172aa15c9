#!/usr/bin/python3
"""Publishes each line of its input, and prints its sequence number once the relay has stored it.

    sensor.py KEY URI CHANNEL

It may start before the relay, and it waits through outages."""
import sys

import twofold


def main(key: str, uri: str, channel: str) -> None:
    with twofold.connect(uri, identity=key) as relay:
        for line in sys.stdin.buffer:
            print(relay.publish(channel, line.rstrip(b"\n")).seq, flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(*sys.argv[1:])
    except twofold.Error as error:
        sys.exit(f"sensor: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
