#!/usr/bin/python3
"""Prints the messages of all channels that match a pattern, as JSON lines. The next run continues where it stopped.

    archive.py KEY URI PATTERN"""
import contextlib
import json
import os
import signal
import stat
import sys
import time

import twofold

BATCH_SECONDS = 0.2  # the messages of this time share one sync


def write(m: twofold.Message) -> None:
    """On a full disk, it removes the part of the line that it has written."""
    line = json.dumps({"channel": m.channel, "seq": m.seq, "body": m.body.decode(errors="replace")}).encode() + b"\n"
    out, written = sys.stdout.fileno(), 0
    try:
        while written < len(line):
            written += os.write(out, line[written:])
    except OSError:
        with contextlib.suppress(OSError):  # a pipe
            if (end := os.lseek(out, 0, os.SEEK_CUR)) == os.fstat(out).st_size:  # nobody else has appended since
                os.ftruncate(out, end - written)
        raise


def end_torn_line() -> None:
    """A power cut can leave half a line. Its message comes again."""
    with contextlib.suppress(OSError), open(f"/dev/fd/{sys.stdout.fileno()}", "rb") as file:
        file.seek(-1, os.SEEK_END)
        if file.read() != b"\n":
            print(flush=True)


def main(key: str, uri: str, pattern: str) -> None:
    is_file = stat.S_ISREG(os.fstat(sys.stdout.fileno()).st_mode)
    if is_file:
        end_torn_line()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with twofold.connect(uri, identity=key) as relay:
        messages = relay.subscribe(pattern, durable="archive")
        for m in messages:
            write(m)
            newest = {m.channel: m}
            end = time.monotonic() + BATCH_SECONDS
            try:
                with contextlib.suppress(twofold.Timeout):
                    while is_file and (left := end - time.monotonic()) > 0:
                        m = messages.next(left)
                        write(m)
                        newest[m.channel] = m
            finally:  # also after Ctrl-C or SIGTERM
                if is_file:
                    os.fdatasync(sys.stdout.fileno())
                for m in newest.values():
                    m.confirm()  # only now: after a power cut, a message may be printed twice, but none is missing


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        main(*sys.argv[1:])
    except (twofold.Error, OSError) as error:
        sys.exit(f"archive: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
