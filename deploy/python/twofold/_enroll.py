"""Enrollment with a ticket."""
import os
import time

from . import _arguments as arguments
from . import _library as tf
from ._values import Refused, Timeout

_WAIT_MAX_MS = 2**31 - 1


def enroll(ticket: str, *, remote: str = "relay", name: str | None = None,
           identity: str | os.PathLike[str] | None = None, timeout: float | None = None) -> str:
    """Presents a ticket of `twofold invite`, and saves its relay as a named remote. Returns `remote`, for connect().

    `name` is this node's name unless the ticket has one; the default is the host name. The key file `identity` is
    created if it is missing. Repeating the call with the same key is safe."""
    deadline = arguments.deadline(timeout)
    text = arguments.text("ticket", ticket)
    options = {b"as": arguments.text("remote", remote)}
    if name is not None:
        options[b"name"] = arguments.text("name", name)
    if identity is not None:
        options[b"identity"] = arguments.path("identity", identity)
    while tf.enroll(text, tf.options(options), int(max(0, min((deadline - time.monotonic()) * 1000, _WAIT_MAX_MS)))):
        error = tf.last_error()
        if error.code in ("unauthorized", "wrong_host"):
            raise Refused(error.code, error.message)
        if error.code in ("unreachable", "unavailable"):
            raise Timeout("timeout", error.message)
        if error.code != "interrupted":
            raise error
    return remote
