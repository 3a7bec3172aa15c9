"""The asyncio interface. It has the methods of the blocking one, as awaitables."""
import asyncio
import contextlib
import inspect
import itertools
import math
import os
import time
import weakref
from collections.abc import Awaitable, Callable, Generator
from typing import Any, Self, TypeAlias, TypeVar

from . import _arguments as arguments
from ._arguments import Body, Expiry, Option, Start
from ._client import CLOSE_TIMEOUT, Client, Routes, close_timeout
from ._engine import Engine, Request
from ._objects import Job, Service, in_handler
from ._subscriber import Feed, History, log_gap
from ._values import Ack, Closed, Content, Gap, Route

__all__ = ["Connection", "Handler", "Message", "Server", "Subscription", "connect"]

T = TypeVar("T")
Handler: TypeAlias = Callable[[str, bytes], Awaitable[Body | None] | Body | None]

_YIELD_AFTER = 0.005  # seconds that buffered messages may keep other tasks waiting: Python's interval for threads


def _resolve(futures: list[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)


def _deliver(requests: list[Request[Any]]) -> None:
    """Wakes each loop once for all of its requests."""
    waiters: list[asyncio.Future[None]] = [request.waiter for request in requests]
    for loop, futures in itertools.groupby(waiters, lambda future: future.get_loop()):
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(_resolve, list(futures))


async def _wait(engine: Engine, request: Request[T]) -> T:
    request.waiter = asyncio.get_running_loop().create_future()
    try:
        engine.post(request)
        await request.waiter
    except BaseException:
        engine.cancel(request)
        raise
    return request.outcome()


class _Opening:
    """Something that opens in the background. `await` and `async with` wait until it is open, or close it."""

    _ready: Callable[[], Awaitable[None]] | None
    _abandon: Callable[[], None]

    async def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        raise NotImplementedError

    async def __aenter__(self) -> Self:
        if self._ready:
            try:
                await self._ready()
            except BaseException:
                self._abandon()
                raise
            self._ready = None
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self.close(close_timeout(error))

    def __await__(self) -> Generator[Any, None, Self]:
        return self.__aenter__().__await__()


class _Done:
    def __await__(self) -> Generator[Any, None, None]:
        yield from ()


class Message(Content):
    """A received message."""

    __slots__ = ("_subscription", "_history")
    _subscription: "Subscription | None"
    _history: History

    def confirm(self, *, wait: bool = False, timeout: float | None = None) -> Awaitable[None]:
        """Moves a durable subscription's position past this message, and so past the channel's earlier ones.

        With `wait`, the result completes when the relay has stored the position; otherwise it need not be awaited.
        Does nothing if the subscription is not durable."""
        return self._confirm(True, wait, timeout)

    def done(self, *, wait: bool = False, timeout: float | None = None) -> Awaitable[None]:
        """Like `confirm`, but finishes only this message. The position moves once all earlier ones are finished."""
        return self._confirm(False, wait, timeout)

    def _confirm(self, with_earlier: bool, wait: bool, timeout: float | None) -> Awaitable[None]:
        deadline = arguments.deadline(timeout)
        if self._subscription:
            feed = self._subscription._feed
            feed.confirm(self.channel, self.seq, self._history, with_earlier)
            if wait:
                return _wait(feed.engine, feed.until_confirmed(deadline))
        return _Done()


class Subscription(_Opening):
    """An asynchronous iterator of messages. It ends when it is closed, which also happens when the program drops it."""

    def __init__(self, client: Client, feed: Feed, on_gap: Callable[[Gap], object], timeout: float | None) -> None:
        self._client = client
        self._feed = feed
        self._on_gap = on_gap
        self._timeout = timeout
        self._yield_at = 0.0
        self._ready = lambda: _wait(feed.engine, feed.until_subscribed(arguments.deadline(timeout)))
        self._abandon = feed.close
        weakref.finalize(self, feed.close).atexit = False

    async def next(self, timeout: float | None = None) -> Message:
        """Returns the next message. The default timeout is that of `subscribe`. Cancelling this loses no message."""
        deadline = arguments.deadline(self._timeout if timeout is None else timeout)
        if time.monotonic() >= self._yield_at:
            self._yield_at = math.inf  # if this call is cancelled here, the next one goes straight on
            await asyncio.sleep(0)
        if self._yield_at == math.inf:
            self._yield_at = time.monotonic() + _YIELD_AFTER
        while not (item := self._feed.take(self._on_gap)):
            await _wait(self._feed.engine, self._feed.until_readable(deadline))
        message = Message(*item[0])
        message._subscription, message._history = self if self._feed.durable else None, item[1]
        return message

    async def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Ends the subscription, and waits for the relay to store its confirmations."""
        request = self._feed.until_closed(arguments.deadline(timeout))
        self._feed.close()
        await _wait(self._feed.engine, request)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        try:
            return await self.next()
        except Closed:
            if not self._feed.is_closed():
                raise
        raise StopAsyncIteration


class Server(_Opening):
    """A served object. It answers calls until it or its connection is closed."""

    def __init__(self, client: Client, service: Service, deadline: float) -> None:
        self._client = client
        self._service = service
        self._ready = lambda: _wait(service.engine, service.until_published(deadline))
        self._abandon = service.close

    async def wait(self, timeout: float | None = None) -> None:
        """Returns when the server is closed. Raises Refused if the relay withdraws its name."""
        with contextlib.suppress(Closed):
            await _wait(self._service.engine, self._service.until_ended(arguments.deadline(timeout)))

    async def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Withdraws the name. Running handlers can still answer."""
        request = self._service.until_withdrawn(arguments.deadline(timeout))
        self._service.close()
        await _wait(self._service.engine, request)


class Connection(_Opening):
    """A connection to a relay, made by `connect`. Timeouts are in seconds."""

    def __init__(self, client: Client, wait: bool, deadline: float) -> None:
        self._client = client
        self._handlers: set[asyncio.Task[None]] = set()
        self._ready = (lambda: _wait(client.engine, client.until_connected(deadline))) if wait else None
        self._abandon = lambda: client.engine.close(0)

    @property
    def id(self) -> str:
        """The node id of this program's key."""
        return self._client.engine.id

    @property
    def connected(self) -> bool:
        """True while a route to the relay works."""
        return self._client.engine.connected

    async def publish(self, channel: str, body: Body, *, id: str | None = None, meta: Body | None = None,
                      expires: Expiry | None = None, timeout: float | None = None) -> Ack:
        """Returns when the relay has stored the message. It stores one message per `id`, channel and key.

        Concurrent publishes to a channel are stored in the order in which their tasks started them."""
        return await _wait(self._client.engine, self._client.publish(channel, body, id, meta, expires, timeout))

    def subscribe(self, channel: str, *, start: Start = "new", durable: str | None = None, echo: bool = True,
                  on_gap: Callable[[Gap], object] = log_gap, timeout: float | None = None,
                  share: str | None = None) -> Subscription:
        """Subscribes to a channel or pattern. Use the result with `async for`, `async with` or `await`.

        `timeout` limits the wait for the relay, and each wait for a message."""
        arguments.deadline(timeout)
        arguments.function("on_gap", on_gap)
        if inspect.iscoroutinefunction(on_gap):
            raise TypeError("on_gap must be a plain function, not a coroutine function")
        feed = self._client.subscribe(channel, start, durable, echo, share)
        return Subscription(self._client, feed, on_gap, timeout)

    async def call(self, name: str, method: str, body: Body = b"", *, timeout: float | None = None) -> bytes:
        """Calls the object that is served under `name`, and returns its answer. A call is never repeated."""
        return await _wait(self._client.engine, self._client.call(name, method, body, timeout))

    def serve(self, name: str, handler: Handler, *, concurrency: int = 16, timeout: float | None = None) -> Server:
        """Answers calls to `name` with handler(method, body), in up to `concurrency` tasks of the running loop.

        Use the result with `async with` or `await`."""
        deadline = arguments.deadline(timeout)
        arguments.function("handler", handler)
        loop, tasks = asyncio.get_running_loop(), self._handlers

        async def run(job: Job) -> None:
            in_handler.set(True)
            try:
                result = handler(job.method, job.body)
                job.answer(await result if inspect.isawaitable(result) else result)
            except BaseException as error:
                job.fail(error)
                if not isinstance(error, Exception):
                    raise

        def start(job: Job) -> None:
            tasks.add(task := loop.create_task(run(job)))
            task.add_done_callback(tasks.discard)

        service = self._client.serve(name, lambda job: loop.call_soon_threadsafe(start, job), concurrency)
        return Server(self._client, service, deadline)

    async def routes(self) -> list[Route]:
        """Returns the routes of the session. The list is empty while there is none."""
        return await _wait(self._client.engine, Routes(self._client.engine))

    async def close(self, timeout: float | None = CLOSE_TIMEOUT) -> None:
        """Waits for publishes, confirmations and running handlers while a route works, and disconnects.

        Handlers that are still running then are cancelled."""
        await _wait(self._client.engine, self._client.close(timeout))
        for task in self._handlers - {asyncio.current_task()}:
            task.cancel()


def connect(uri: str | None = None, *, identity: str | os.PathLike[str] | None = None, wait: bool = True,
            timeout: float | None = None, **options: Option) -> Connection:
    """Connects to a URI or a named remote, with the key file `identity`. Use the result with `async with` or `await`.

    The connection dials until it is closed or the relay refuses its key. Without `wait`, it is usable at once."""
    deadline = arguments.deadline(timeout)
    return Connection(Client(uri, identity, options, _deliver), wait, deadline)
