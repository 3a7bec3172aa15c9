"""Publishes in order per channel, and holds messages back while there is no room or no route."""
import time
from collections import OrderedDict
from ctypes import Array, c_char_p, c_size_t
from itertools import islice

from . import _library as tf
from ._engine import NOTICE_AFTER, Engine, Request, Wait, Waits, warn
from ._values import Ack, AckWithReceipt, Copy, Error, Refused

SPOOLED = Ack(0, False)
BATCH_MAX = 256  # messages for one sync; more would save little, and a full spool is offered them again


def read_ack(event: int, has_receipt: bool) -> Ack:
    seq, duplicate = tf.event_number(event, b"seq"), tf.event_number(event, b"duplicate") != 0
    if not has_receipt:
        return Ack(seq, duplicate)
    ack = AckWithReceipt(seq, duplicate)
    ack.copies = ()
    while tf.event_copy(event, route := len(ack.copies), b"kind"):
        ack.copies += (Copy(*(tf.event_copy(event, route, name).decode() for name in (b"kind", b"state", b"reason"))),)
    return ack


class Publish(Request[Ack]):
    timeout_text = "the message was not acknowledged in time"
    has_receipt = False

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
    def __init__(self, engine: Engine, has_spool: bool) -> None:
        self._engine = engine
        self._has_spool = has_spool
        self._queues: dict[bytes, OrderedDict[int, Publish]] = {}
        self._flushes = Waits()
        self._refusal: Refused | None = None  # the last one that no caller was waiting for
        self._is_reported = True
        self._warn_at = 0.0
        if has_spool:  # a short program may end before its first connection
            engine.connecting_until = time.monotonic() + NOTICE_AFTER
            engine.spooler = self
        engine.handlers.update(ack=self._ack, refused=self._refused)

    def until_flushed(self, deadline: float) -> Wait:
        wait = Wait(self._engine, self._flushes, self._is_flushed, deadline, sent=True)
        wait.timeout_text = "the messages were not acknowledged in time"
        return wait

    def add(self, request: Publish) -> None:
        if request.name in self._queues:
            self._queues[request.name][request.cookie] = request
        elif self._has_spool or not self._send(request):  # those of one turn share a sync
            self._queues[request.name] = OrderedDict({request.cookie: request})

    def remove(self, request: Publish) -> None:
        self._queues.get(request.name, OrderedDict()).pop(request.cookie, None)

    def step(self) -> None:
        for name, queue in list(self._queues.items()):
            if self._has_spool:
                self._spool(name, queue)
            else:
                while queue and self._send(next(iter(queue.values()))):
                    queue.popitem(last=False)
            if not queue:
                del self._queues[name]
        if self._flushes:
            self._flushes.notify()

    def close(self, error: Error) -> None:
        pass

    def is_busy(self) -> bool:
        if self._has_spool:
            return bool(self._queues) or self._is_sending()
        return any(isinstance(request, Publish) for request in self._engine.requests.values())

    def end(self) -> None:
        if not self._has_spool and tf.peer_number(self._engine.peer, b"held"):
            warn("messages that waited for an unmetered uplink were discarded; a spool would keep them")
        self._queues.clear()

    def _is_sending(self) -> bool:
        peer = self._engine.peer
        return bool(tf.peer_number(peer, b"unacked") > tf.peer_number(peer, b"spool_refused"))

    def _is_flushed(self) -> bool:
        if self._is_sending() or (self._queues and not tf.peer_number(self._engine.peer, b"spool_refused")):
            return False
        if self._refusal and (not self._is_reported or tf.peer_number(self._engine.peer, b"unacked")):
            self._is_reported = True
            raise self._refusal
        return True

    def _send(self, request: Publish) -> bool:
        """Returns False if it has to wait."""
        if not self._engine.connected:
            return False
        err = tf.peer_send(self._engine.peer, request.name, request.body, len(request.body), request.options,
                           request.cookie)
        if err == tf.AGAIN:
            return False
        if err:
            self._engine.fail(request, tf.last_error())
        else:
            request.sent = True
        return True

    def _spool(self, name: bytes, queue: OrderedDict[int, Publish]) -> None:
        """Writes a channel's messages until its spool is full."""
        handled = c_size_t()
        while batch := list(islice(queue.values(), BATCH_MAX)):
            items = [tf.BatchItem(each.body, len(each.body), each.options, each.cookie) for each in batch]
            err = tf.peer_send_batch(self._engine.peer, name, (tf.BatchItem * len(items))(*items), len(items), handled)
            if err == tf.AGAIN:
                batch[0].timeout_text = "the spool is full"
                return
            for request in batch[:handled.value]:
                del queue[request.cookie]
                if err:
                    error = tf.last_error()
                    request.sent = error.sent = error.code == "io"  # it may have reached the disk
                    self._engine.fail(request, error)
                else:
                    self._engine.finish(request, SPOOLED)

    def _ack(self, event: int) -> None:
        if not self._has_spool and (request := self._engine.requests.get(tf.event_number(event, b"cookie"))):
            self._engine.finish(request, read_ack(event, isinstance(request, Publish) and request.has_receipt))

    def _refused(self, event: int) -> None:
        code, text = tf.event_reason(event)
        if not self._has_spool and (request := self._engine.requests.get(tf.event_number(event, b"cookie"))):
            self._engine.fail(request, Refused(code, text))
            return
        if channel := tf.event_text(event, b"channel"):
            text = f"{channel}: {text}"
        if is_kept := self._has_spool and tf.event_number(event, b"retryable") != 0:
            text += "; the messages stay in the spool"
        self._refusal, self._is_reported = Refused(code, text), False
        self._refusal.sent = is_kept
        if time.monotonic() >= self._warn_at:  # each warning takes a thread
            self._warn_at = time.monotonic() + NOTICE_AFTER
            warn("a message was not stored, although its publish had returned: %s", self._refusal)
