"""The blocking interface."""
import contextlib
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Callable
from typing import Any, Self, TypeAlias, TypeVar

from . import _arguments as arguments
from ._arguments import Body, Expiry, Option, Start
from ._client import CLOSE_TIMEOUT, Client, Routes, close_timeout
from ._engine import Engine, Request
from ._objects import Job, Service, in_handler
from ._subscriber import Feed, History, log_gap
from ._values import Ack, Closed, Content, Gap, Route

T = TypeVar("T")
Handler: TypeAlias = Callable[[str, bytes], Body | None]


def _deliver(requests: list[Request[Any]]) -> None:
    for request in requests:
        request.waiter.release()


def _wait(engine: Engine, request: Request[T]) -> T:
    if threading.current_thread() is engine.thread or sys.is_finalizing():
        # The caller is a __del__ method, and the engine cannot run until that returns.
        if request.closing:
            return request.outcome()
        raise RuntimeError("cannot wait for the relay in a finalizer")
    request.waiter = threading.Lock()
    request.waiter.acquire()
    try:
        engine.post(request)
        request.waiter.acquire()
    except BaseException:
        engine.cancel(request)
        raise
    return request.outcome()


class Message(Content):
    """A received message."""

    __slots__ = ("_subscription", "_history")
    _subscription: "Subscription | None"
    _history: History

    def confirm(self, *, wait: bool = False, timeout: float | None = None) -> None:
        """Moves a durable subscription's position past this message, and so past the channel's earlier ones.

        With `wait`, returns when the relay has stored the position. Does nothing if the subscription is not durable."""
        self._confirm(True, wait, timeout)

    def done(self, *, wait: bool = False, timeout: float | None = None) -> None:
        """Like `confirm`, but finishes only this message. The position moves once all earlier ones are finished."""
        self._confirm(False, wait, timeout)

    def _confirm(self, with_earlier: bool, wait: bool, timeout: float | None) -> None:
        deadline = arguments.deadline(timeout)
        if self._subscription:
            feed = self._subscription._feed
            feed.confirm(self.channel, self.seq, self._history, with_earlier)
            if wait:
                _wait(feed.engine, feed.until_confirmed(deadline))


class Subscription:
    """An iterator of messages. It ends when it is closed, which also happens when the program drops it."""

    def __init__(self, client: Client, feed: Feed, on_gap: Callable[[Gap], object], timeout: float | None) -> None:
        self._client = client
        self._feed = feed
        self._on_gap = on_gap
        self._timeout = timeout
        weakref.finalize(self, feed.close).atexit = False

    def next(self, timeout: float | None = None) -> Message:
        """Returns the next message. The default timeout is that of `subscribe`."""
        deadline = arguments.deadline(self._timeout if timeout is None else timeout)
        while not (item := self._feed.take(self._on_gap)):
            _wait(self._feed.engine, self._feed.until_readable(deadline))
        message = Message(*item[0])
        message._subscription, message._history = self if self._feed.durable else None, item[1]
        return message

    def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Ends the subscription, and waits for the relay to store its confirmations."""
        request = self._feed.until_closed(arguments.deadline(timeout))
        self._feed.close()
        _wait(self._feed.engine, request)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        try:
            return self.next()
        except Closed:
            if not self._feed.is_closed():
                raise
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close(close_timeout(error))


class Server:
    """A served object. It answers calls until it or its connection is closed."""

    def __init__(self, client: Client, service: Service) -> None:
        self._client = client
        self._service = service

    def wait(self, timeout: float | None = None) -> None:
        """Returns when the server is closed. Raises Refused if the relay withdraws its name."""
        with contextlib.suppress(Closed):
            _wait(self._service.engine, self._service.until_ended(arguments.deadline(timeout)))

    def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Withdraws the name. Running handlers can still answer."""
        request = self._service.until_withdrawn(arguments.deadline(timeout))
        self._service.close()
        _wait(self._service.engine, request)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close(close_timeout(error))


class Connection:
    """A connection to a relay, made by `connect`. Any number of threads may use it. Timeouts are in seconds."""

    def __init__(self, client: Client) -> None:
        self._client = client

    @property
    def id(self) -> str:
        """The node id of this program's key."""
        return self._client.engine.id

    @property
    def connected(self) -> bool:
        """True while a route to the relay works."""
        return self._client.engine.connected

    def publish(self, channel: str, body: Body, *, id: str | None = None, meta: Body | None = None,
                expires: Expiry | None = None, timeout: float | None = None) -> Ack:
        """Returns when the relay has stored the message. It stores one message per `id`, channel and key."""
        return _wait(self._client.engine, self._client.publish(channel, body, id, meta, expires, timeout))

    def subscribe(self, channel: str, *, start: Start = "new", durable: str | None = None, echo: bool = True,
                  on_gap: Callable[[Gap], object] = log_gap, timeout: float | None = None,
                  share: str | None = None) -> Subscription:
        """Subscribes to a channel or pattern. `timeout` limits this call, and then each wait for a message."""
        deadline = arguments.deadline(timeout)
        arguments.function("on_gap", on_gap)
        feed = self._client.subscribe(channel, start, durable, echo, share)
        try:
            _wait(feed.engine, feed.until_subscribed(deadline))
            return Subscription(self._client, feed, on_gap, timeout)
        except BaseException:
            feed.close()
            raise

    def call(self, name: str, method: str, body: Body = b"", *, timeout: float | None = None) -> bytes:
        """Calls the object that is served under `name`, and returns its answer. A call is never repeated."""
        return _wait(self._client.engine, self._client.call(name, method, body, timeout))

    def serve(self, name: str, handler: Handler, *, concurrency: int = 16, timeout: float | None = None) -> Server:
        """Answers calls to `name` with handler(method, body), on up to `concurrency` threads."""
        deadline = arguments.deadline(timeout)
        arguments.function("handler", handler)
        if inspect.iscoroutinefunction(handler):
            raise TypeError("handler is a coroutine function, which needs twofold.aio")

        def run(job: Job) -> None:
            in_handler.set(True)
            try:
                job.answer(handler(job.method, job.body))
            except BaseException as error:
                job.fail(error)

        service = self._client.serve(name, lambda job: threading.Thread(target=run, args=(job,), daemon=True).start(),
                                     concurrency)
        try:
            _wait(service.engine, service.until_published(deadline))
            return Server(self._client, service)
        except BaseException:
            service.close()
            raise

    def routes(self) -> list[Route]:
        """Returns the routes of the session. The list is empty while there is none."""
        return _wait(self._client.engine, Routes(self._client.engine))

    def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Waits for publishes, confirmations and running handlers while a route works, and disconnects."""
        _wait(self._client.engine, self._client.close(timeout))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self.close(close_timeout(error))


def connect(uri: str | None = None, *, identity: str | os.PathLike[str] | None = None, wait: bool = True,
            timeout: float | None = None, **options: Option) -> Connection:
    """Connects to a URI or a named remote, with the key file `identity`. Without `wait`, returns at once.

    The connection dials until it is closed or the relay refuses its key."""
    deadline = arguments.deadline(timeout)
    connection = Connection(client := Client(uri, identity, options, _deliver))
    try:
        if wait:
            _wait(client.engine, client.until_connected(deadline))
        return connection
    except BaseException:
        connection.close(0)
        raise
