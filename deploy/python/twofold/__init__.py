"""A client for twofold, a message relay with redundant routes.

    with twofold.connect(uri, identity="app.key") as relay:
        relay.publish("news", b"hello")
        for message in relay.subscribe("news", start="first"):
            print(message.seq, message.body)

twofold.aio has the same methods for asyncio."""
import importlib
from typing import TYPE_CHECKING

from ._blocking import Connection, Handler, Message, Promise, Reference, Server, Subscription, connect
from ._enroll import enroll
from ._handles import Data, references
from ._library import VERSION
from ._objects import time_left
from ._references import Object
from ._values import Ack, Channel, Closed, Copy, Ended, Error, Gap, Invalid, Refused, Route, Timeout

__version__ = VERSION
__all__ = ["Ack", "Channel", "Closed", "Connection", "Ended", "Error", "Gap", "Handler", "Invalid", "Message",
           "Refused", "Route", "Server", "Subscription", "Timeout", "aio", "connect", "enroll"]
__all__ += ["Copy", "Data", "Object", "Promise", "Reference", "references", "time_left"]

for _class in (Closed, Ended, Error, Invalid, Refused, Timeout):
    _class.__module__ = __name__  # for tracebacks

if TYPE_CHECKING:
    from . import aio
else:
    def __getattr__(name):
        """Blocking programs start faster without asyncio."""
        if name == "aio":
            return importlib.import_module(".aio", __name__)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
