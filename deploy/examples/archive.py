#!/usr/bin/python3
"""Prints the messages of all channels that match a pattern, as JSON lines. The next run continues where it stopped.

    archive.py KEY URI PATTERN"""
import json
import sys

import twofold


def main(key: str, uri: str, pattern: str) -> None:
    with twofold.connect(uri, identity=key) as relay:
        for m in relay.subscribe(pattern, start="first", durable="archive"):
            print(json.dumps({"channel": m.channel, "seq": m.seq, "body": m.body.decode(errors="replace")}), flush=True)
            m.confirm()  # only now: after a crash, a message may be printed twice, but none is missing


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(*sys.argv[1:])
    except twofold.Error as error:
        sys.exit(f"archive: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
