"""Publishes in order per channel, and holds messages back while there is no room or no route."""
from collections import OrderedDict
from ctypes import Array, c_char_p, c_void_p

from . import _library as tf
from ._engine import Engine, Request
from ._values import Ack, Error, Refused

HANDLES = 256  # channels that stay open


class Publish(Request[Ack]):
    timeout_text = "the message was not acknowledged in time"
    reopened = False

    def __init__(self, publisher: "Publisher", name: bytes, body: bytes, options: "Array[c_char_p] | None",
                 deadline: float) -> None:
        self.publisher = publisher
        self.name = name
        self.body = body
        self.options = options
        self.deadline = deadline

    def start(self) -> None:
        self.publisher.add(self)

    def withdraw(self) -> None:
        self.publisher.remove(self)


class Publisher:
    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._handles: OrderedDict[bytes, c_void_p] = OrderedDict()  # least recently used first
        self._queues: dict[bytes, OrderedDict[int, Publish]] = {}
        engine.handlers.update(ack=self._ack, refused=self._refused)

    def add(self, request: Publish) -> None:
        if request.name not in self._queues:
            self._queues[request.name] = OrderedDict()
        self._queues[request.name][request.cookie] = request

    def remove(self, request: Publish) -> None:
        if not request.sent:
            del self._queues[request.name][request.cookie]

    def step(self) -> None:
        for name, queue in list(self._queues.items()):
            while queue and self._engine.connected and self._send(next(iter(queue.values()))):
                queue.popitem(last=False)
            if not queue:
                del self._queues[name]

    def close(self, error: Error) -> None:
        pass

    def is_busy(self) -> bool:
        return any(isinstance(request, Publish) for request in self._engine.requests.values())

    def end(self) -> None:
        self._queues.clear()

    def _send(self, request: Publish) -> bool:
        """Returns False if there is no room."""
        try:
            err = tf.remote_publish(self._open(request.name), request.body, len(request.body), request.options,
                                    request.cookie)
            if err == tf.AGAIN:
                return False
            tf.check(err)
            request.sent = True
        except Error as error:
            if error.code == "closed" and not request.reopened:  # the channel was deleted while its handle was idle
                self._forget(request.name)
                request.reopened = True
                return self._send(request)
            self._engine.fail(request, error)
        return True

    def _open(self, name: bytes) -> c_void_p:
        if name in self._handles:
            self._handles.move_to_end(name)
            return self._handles[name]
        if len(self._handles) == HANDLES:
            self._forget(next(iter(self._handles)))
        handle = c_void_p()
        tf.check(tf.peer_channel(self._engine.peer, name, None, handle))
        self._handles[name] = handle
        return handle

    def _forget(self, name: bytes) -> None:
        """Frees a handle. Its sends still complete, and the next send asks the relay for the channel again."""
        tf.remote_free(self._handles.pop(name, None))

    def _ack(self, event: int) -> None:
        if request := self._engine.requests.get(tf.event_number(event, b"cookie")):
            self._engine.finish(request, Ack(tf.event_number(event, b"seq"), tf.event_number(event, b"duplicate") != 0))

    def _refused(self, event: int) -> None:
        if request := self._engine.requests.get(tf.event_number(event, b"cookie")):
            self._engine.fail(request, Refused(*tf.event_reason(event)))
        self._forget(tf.event_bytes(event, b"channel"))
