#!/usr/bin/python3
"""Lends a technician one vehicle's door, and then takes it back.

    door.py vehicle KEY URI DOOR                    serves the door under the name DOOR
    door.py technician KEY URI NAME                 waits under NAME for a door; type lock, unlock or state
    door.py lend KEY URI DOOR NAME SECONDS          lends DOOR to NAME until the time is up, or until Ctrl-C

The technician needs no right to look up any door: the reference is the permission."""
import queue
import sys
import threading

import twofold

TIMEOUT = 10.0  # a command that takes longer to reach the door must not move it


def vehicle(relay: twofold.Connection, name: str) -> None:
    state = "locked"

    def door(method: str, _body: bytes) -> str:
        nonlocal state
        if method in ("lock", "unlock"):
            state = method + "ed"
            print(state, flush=True)
        elif method != "state":
            raise twofold.Refused("bad_request", "the methods are lock, unlock and state")
        return state

    with relay.serve(name, door, concurrency=1) as server:
        print("serving", flush=True)
        server.wait()


def technician(relay: twofold.Connection, name: str) -> None:
    offers: queue.Queue[twofold.Reference] = queue.Queue()

    def accept(method: str, body: bytes) -> None:
        if method != "offer" or len(twofold.references(body)) != 1:
            raise twofold.Refused("bad_request", "expected an offer with one reference")
        offers.put(twofold.references(body)[0])

    with relay.serve(name, accept):
        print("waiting for a door", flush=True)
        door = offers.get()
    with door:  # leaving this block tells the lender
        print("got a door", flush=True)
        for line in sys.stdin:
            try:
                print(ascii(door.call(line.strip() or "state", timeout=TIMEOUT).decode())[1:-1], flush=True)
            except (twofold.Refused, twofold.Timeout, twofold.Invalid) as error:
                if door.revoked:
                    raise door.revoked from None
                print(error, flush=True)


def lend(relay: twofold.Connection, door: str, name: str, seconds: str) -> None:
    """Passes an object of its own, which forwards to the door. So it can revoke that even while the vehicle is offline,
    and the loan also ends if this program dies."""
    returned = threading.Event()

    def forward(method: str, _body: bytes) -> bytes:
        left = twofold.time_left()
        try:
            return bytes(relay.call(door, method, timeout=TIMEOUT if left is None else min(left, TIMEOUT)))
        except twofold.Timeout:
            raise twofold.Refused("no_answer", "the vehicle did not answer in time") from None
        except twofold.Refused as error:  # this handler has done nothing else, so the door's code holds
            raise twofold.Refused(error.code, error.message) from None

    duration = float(seconds)
    loan = relay.export(forward, concurrency=1, on_drop=returned.set)
    try:
        relay.call(name, "offer", references=[loan], timeout=TIMEOUT)
        print("lent", flush=True)
        returned.wait(duration)
    finally:
        print("the technician no longer holds it" if returned.is_set() else "taking it back", flush=True)
        loan.revoke("taken_back", "the loan has ended", hard=True)


def main(arguments: list[str]) -> None:
    if len(arguments) < 4 or len(arguments) != {"vehicle": 4, "technician": 4, "lend": 6}.get(arguments[0]):
        sys.exit(__doc__)
    role, key, uri, *rest = arguments
    with twofold.connect(uri, identity=key) as relay:
        if role == "vehicle":
            vehicle(relay, *rest)
        elif role == "technician":
            technician(relay, *rest)
        else:
            lend(relay, *rest)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (twofold.Error, ValueError) as error:
        sys.exit(f"door: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
