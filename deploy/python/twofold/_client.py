"""The part of a connection that both interfaces share. It turns arguments into requests, and never waits."""
import math
import os
import time
import weakref
from collections.abc import Callable
from typing import Any

from . import _arguments as arguments, _library as tf
from ._engine import HURRIED_CLOSE, Engine, Request, Wait, Waits, log
from ._objects import Call, Caller, Host, Job, Service
from ._publisher import Publish, Publisher
from ._subscriber import Feed, Subscriber
from ._values import Invalid, Route

CLOSE_TIMEOUT = 5.0
PEER_OPTIONS = ("name", "routes", "max_in_flight", "retry_limit")  # the others configure the node


def close_timeout(error: BaseException | None) -> float:
    """Returns the timeout for the end of a `with` block. It is short after Ctrl-C or a cancellation."""
    return CLOSE_TIMEOUT if error is None or isinstance(error, Exception) else HURRIED_CLOSE


class Routes(Request[list[Route]]):
    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    def start(self) -> None:
        peer = self.engine.peer
        agreed = [index for index in range(tf.peer_number(peer, b"routes")) if tf.route_number(peer, index, b"agreed")]
        self.engine.finish(self, [self._read(index) for index in agreed])

    def _read(self, index: int) -> Route:
        def text(field: bytes) -> str:
            return tf.decode(tf.route_text(self.engine.peer, index, field))

        def number(field: bytes) -> int:
            return int(tf.route_number(self.engine.peer, index, field))

        return Route(text(b"kind"), text(b"state"), number(b"carries") != 0, number(b"metered") != 0,
                     text(b"interface"), text(b"local"), text(b"remote"), number(b"rtt_us") / 1e6,
                     number(b"loss_ppm") / 1e6, number(b"sent_bytes"), number(b"received_bytes"))


class Client:
    """The engine has no reference to this object, so a connection that the program drops is closed."""

    def __init__(self, uri: object, identity: object, options: dict[str, arguments.Option],
                 deliver: Callable[[list[Request[Any]]], None]) -> None:
        if uri is None and not (uri := os.environ.get("TWOFOLD_URI")):
            raise ValueError("no uri was given, and TWOFOLD_URI is not set")
        target = arguments.text("uri", uri)
        node = {b"remote": target}
        peer: dict[bytes, bytes] = {}
        if identity is not None:
            node[b"identity"] = arguments.path("identity", identity)
        for name, value in options.items():
            owner = peer if name in PEER_OPTIONS else node
            owner[arguments.text("an option's name", name)] = arguments.option(name, value)
        engine = self.engine = Engine(target, node, peer, deliver)
        self._publisher, self._subscriber = Publisher(engine), Subscriber(engine)
        self._host = Host(engine)
        self._caller = Caller(engine, self._host)
        engine.parts += [self._publisher, self._subscriber, self._caller, self._host]
        weakref.finalize(self, lambda: engine.close(time.monotonic() + CLOSE_TIMEOUT)).atexit = False
        engine.start()

    def until_connected(self, deadline: float) -> Wait:
        engine = self.engine
        return Wait(engine, engine.waits, lambda: engine.connected, deadline)

    def close(self, timeout: object) -> Wait:
        self.engine.close(arguments.deadline(timeout))
        return Wait(self.engine, Waits(), lambda: False, math.inf, closing=True)

    def publish(self, channel: object, body: object, id: object, meta: object, expires: object,
                timeout: object) -> Publish:
        options = {}
        if id is not None:
            options[b"id"] = arguments.text("id", id)
        if meta is not None and (encoded := arguments.data("meta", meta)):
            if len(encoded) > tf.META_MAX:
                raise Invalid("message_too_large", f"meta has more than {tf.META_MAX} bytes")
            options[b"meta_hex"] = encoded.hex().encode()
        if expires is not None:
            options[b"expires_ms"] = arguments.expiry(expires)
        return Publish(self._publisher, arguments.text("channel", channel), arguments.data("body", body),
                       tf.options(options) if options else None, arguments.deadline(timeout))

    def subscribe(self, channel: object, start: object, durable: object, echo: object, share: object) -> Feed:
        options = {b"start": arguments.start(start), b"echo": arguments.flag("echo", echo)}
        if durable is not None:
            options[b"durable"] = arguments.text("durable", durable)
        if share is not None:
            options[b"share"] = arguments.text("share", share)
        if arguments.is_future(start):
            log.warning("start=%s is in the future; messages that arrive before then are delivered too", start)
        subscriber = self._subscriber
        feed = Feed(subscriber, arguments.text("channel", channel), options.get(b"durable"), tf.options(options))
        feed.share = options.get(b"share")
        self.engine.post(lambda: subscriber.open(feed))
        return feed

    def call(self, name: object, method: object, body: object, timeout: object) -> Call:
        return Call(self._caller, arguments.text("name", name), arguments.text("method", method),
                    arguments.data("body", body), arguments.deadline(timeout))

    def serve(self, name: object, run: Callable[[Job], object], concurrency: object) -> Service:
        host = self._host
        service = Service(host, arguments.text("name", name), run, arguments.count("concurrency", concurrency, 1024))
        self.engine.post(lambda: host.open(service))
        return service
