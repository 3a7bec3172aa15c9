"""Checks the caller's arguments and converts them for the library, which checks the syntax of names."""
import math
import os
import time
from datetime import datetime, timedelta, timezone
from typing import TypeAlias

Body: TypeAlias = bytes | bytearray | memoryview | str
Start: TypeAlias = str | int | datetime | timedelta
Expiry: TypeAlias = float | timedelta | datetime
Option: TypeAlias = str | float | timedelta | os.PathLike[str]


def wrong_type(name: str, expected: str, value: object) -> TypeError:
    return TypeError(f"{name} must be {expected}, not {type(value).__name__}")


def text(name: str, value: object) -> bytes:
    if not isinstance(value, str):
        raise wrong_type(name, "str", value)
    if not value:
        raise ValueError(f"{name} is empty")
    if "\0" in value:
        raise ValueError(f"{name} contains a NUL character")
    return value.encode()


def path(name: str, value: object) -> bytes:
    if not isinstance(value, (str, bytes, os.PathLike)):
        raise wrong_type(name, "a path", value)
    encoded = os.fsencode(os.path.expanduser(value))
    if not encoded or b"\0" in encoded:
        raise ValueError(f"{name} is empty or contains a NUL character")
    return encoded


def flag(name: str, value: object) -> bytes:
    if not isinstance(value, bool):
        raise wrong_type(name, "bool", value)
    return b"yes" if value else b"no"


def function(name: str, value: object) -> None:
    if not callable(value):
        raise wrong_type(name, "callable", value)


def data(name: str, value: object) -> bytes:
    if isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, (bytearray, memoryview)):
        return bytes(value)
    raise wrong_type(name, "bytes or str", value)


def count(name: str, value: object, most: int) -> int:
    if not isinstance(value, int) or isinstance(value, bool):
        raise wrong_type(name, "int", value)
    if not 1 <= value <= most:
        raise ValueError(f"{name} must be between 1 and {most}")
    return value


def seconds(name: str, value: object) -> float:
    if isinstance(value, timedelta):
        value = value.total_seconds()
    if not isinstance(value, (int, float)) or isinstance(value, bool):
        raise wrong_type(name, "a number of seconds", value)
    if not 0 <= value <= 1e10:
        raise ValueError(f"{name} must be between 0 and 1e10 seconds")
    return value


def deadline(timeout: object) -> float:
    """Returns a time on the monotonic clock."""
    return math.inf if timeout is None or timeout == math.inf else time.monotonic() + seconds("timeout", timeout)


def expiry(value: object) -> dict[bytes, bytes]:
    """Returns a send's options. With the deadline, a step of the clock while the message is queued changes nothing."""
    now = time.time()
    when = value.timestamp() if isinstance(value, datetime) else now + seconds("expires", value)
    if when < 1:
        raise ValueError("expires must be after 1970")
    options = {b"expires_ms": b"%d" % (when * 1000)}
    if 1 <= (microseconds := (when - now + time.clock_gettime(time.CLOCK_BOOTTIME)) * 1e6) < 2**63:
        options[b"deadline"] = b"%d" % microseconds
    return options


def start(value: object) -> bytes:
    if isinstance(value, datetime):
        return value.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z").encode()
    if isinstance(value, timedelta):
        return option("start", value)
    if isinstance(value, int):
        return b"%d" % count("start", value, 2**63 - 1)
    if not isinstance(value, str):
        raise wrong_type("start", "str, int, datetime or timedelta", value)
    return text("start", value)


def is_future(value: object) -> bool:
    """True for a start that is a date after now."""
    try:
        if isinstance(value, str) and "-" in value:
            value = datetime.fromisoformat(value.replace("Z", "+00:00"))  # Python 3.10 does not know Z
        return isinstance(value, datetime) and value.timestamp() > time.time()
    except ValueError:
        return False


def option(name: str, value: object) -> bytes:
    if isinstance(value, bool):
        return flag(name, value)
    if isinstance(value, (float, timedelta)):
        return b"%dms" % round(seconds(name, value) * 1000)
    if not isinstance(value, (str, int)):
        raise wrong_type(name, "str or a number", value)
    return text(name, str(value))
