#!/usr/bin/env python3
"""Consumes the channel `jobs` of the local relay, four messages at a time.

After SIGTERM or Ctrl-C, it finishes the jobs that it has taken, and the next run repeats none of them. After a failed
job, a crash or a stop during an outage, the next run starts at the oldest unfinished message. It can therefore repeat
later jobs that had finished."""
import logging
import signal
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import twofold

room, failed = threading.Semaphore(4), threading.Event()


def work(m: twofold.Message) -> None:
    try:
        print(m.text)  # your work
        m.done()
    except Exception:
        logging.exception("job %s failed", m.uid)
        failed.set()
        jobs.close()
    finally:
        room.release()


# Keep this order, so that the pool ends before the connection.
with twofold.connect("local") as relay, ThreadPoolExecutor(4) as pool:
    jobs = relay.subscribe("jobs", durable="w")
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: jobs.close())
    for m in jobs:
        room.acquire()  # or the pool would queue the whole backlog
        pool.submit(work, m)
sys.exit(failed.is_set())
