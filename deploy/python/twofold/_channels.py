"""Lists and trims the relay's channels."""
from collections import OrderedDict
from ctypes import c_void_p
from typing import Any, TypeVar

from . import _library as tf
from ._engine import Engine, Request
from ._values import Channel, Error, Refused

T = TypeVar("T")


class Query(Request[T]):
    def __init__(self, queries: "Queries", deadline: float) -> None:
        self.queries = queries
        self.engine = queries.engine
        self.deadline = deadline

    def start(self) -> None:
        self.queries.waiting[self.cookie] = self

    def withdraw(self) -> None:
        self.queries.waiting.pop(self.cookie, None)

    def ask(self) -> int:
        """Returns a tf_err."""
        raise NotImplementedError

    def answered(self, event: int) -> None:
        raise NotImplementedError


class Listing(Query[list[Channel]]):
    def __init__(self, queries: "Queries", deadline: float) -> None:
        super().__init__(queries, deadline)
        self._after = 0
        self._found: list[Channel] = []

    def ask(self) -> int:
        return int(tf.peer_ask_channels(self.engine.peer, self._after, self.cookie))

    def answered(self, event: int) -> None:
        while item := tf.event_next_channel(event):
            first, head, size, closed = (tf.event_number(item, key) for key in (b"first", b"head", b"bytes", b"closed"))
            self._found.append(Channel(tf.event_text(item, b"channel"), first, head, size, closed != 0))
        self._after = tf.event_number(event, b"next")
        if self._after:
            self.start()
        else:
            self.engine.finish(self, sorted(self._found, key=lambda channel: channel.name))


class Trim(Query[int]):
    def __init__(self, queries: "Queries", name: bytes, before: int, deadline: float) -> None:
        super().__init__(queries, deadline)
        self._name = name
        self._before = before

    def ask(self) -> int:
        handle = c_void_p()
        tf.check(tf.peer_channel(self.engine.peer, self._name, tf.options({b"create": b"no"}), handle))
        err: int = tf.remote_ask_trim(handle, self._before, self.cookie)
        tf.remote_free(handle)
        self.sent = not err
        return err

    def answered(self, event: int) -> None:
        self.engine.finish(self, tf.event_number(event, b"first"))


class Queries:
    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.waiting: OrderedDict[int, Query[Any]] = OrderedDict()  # for a route, or for room
        engine.handlers.update(answer=self._answer)

    def step(self) -> None:
        while self.waiting and self.engine.connected:
            query = next(iter(self.waiting.values()))
            try:
                if (err := query.ask()) == tf.AGAIN:
                    return
                if err:
                    raise Error("failed", tf.decode(tf.err_text(err)))
            except Error as error:
                self.engine.fail(query, error)
            del self.waiting[query.cookie]

    def close(self, error: Error) -> None:
        pass

    def is_busy(self) -> bool:
        return False

    def end(self) -> None:
        pass

    def _answer(self, event: int) -> None:
        query = self.engine.requests.get(tf.event_number(event, b"cookie"))
        if not isinstance(query, Query):
            return
        code, text = tf.event_reason(event)
        if code:
            self.engine.fail(query, Refused(code, text))
        else:
            query.answered(event)
