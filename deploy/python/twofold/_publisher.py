"""Publishes in order per channel, and holds messages back while there is no room or no route."""
import math
import time
from collections import OrderedDict
from ctypes import Array, c_char_p, c_size_t
from itertools import islice

from . import _library as tf
from ._engine import HURRIED_CLOSE, NOTICE_AFTER, Engine, Request, Wait, Waits, close_at_end_of_worker, warn
from ._values import Ack, AckWithReceipt, Copy, Error, Refused, Timeout

SPOOLED = Ack(0, False)
BATCH_MAX = 256  # messages for one sync; more would save little, and a full spool is offered them again
CREDIT = 256 * 1024  # bytes of a channel that may be queued without asking the engine for room
ITEM_BYTES = 512  # charged for a message, besides its body
CREDITED_CHANNELS = 256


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
    only_queues = False  # it is finished when the library has the message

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

    def report(self, error: Error) -> None:
        self.publisher.report(error, was_queued=True)


class Publisher:
    def __init__(self, engine: Engine, has_spool: bool) -> None:
        self._engine = engine
        self._has_spool = has_spool
        self._queues: dict[bytes, OrderedDict[int, Publish]] = {}
        self._flushes = Waits()
        self._credits: dict[bytes, int] = {}
        self._unacked: set[int] = set()  # the cookies of queued messages, without a spool
        self._has_queued_failure = False
        self._refusal: Error | None = None  # the last one that no caller was waiting for
        self._is_reported = True
        self._warn_at = 0.0
        if has_spool:  # a short program may end before its first connection
            engine.connecting_until = time.monotonic() + NOTICE_AFTER
            engine.spooler = self
        engine.has_queued = self.has_queued
        engine.handlers.update(ack=self._ack, refused=self._refused)

    def until_flushed(self, deadline: float) -> Wait:
        wait = Wait(self._engine, self._flushes, self._is_flushed, deadline, sent=True)
        wait.timeout_text = "the messages were not acknowledged in time"
        return wait

    def enqueue(self, request: Publish) -> bool:
        """Any thread. Returns False if the caller has to post the request, wait for it and call `renew_credit`.

        The first message of a channel waits, and so do a large one and one in every few hundred. That bounds the
        queue, and reports an invalid name or size at once."""
        if not self._engine.queues_publishes:
            self._engine.queues_publishes = True
            close_at_end_of_worker()
        request.only_queues = True
        request.timeout_text = "the queue is full"
        credit = self._credits.pop(request.name, 0) - len(request.body) - ITEM_BYTES
        if credit < 0 or self._engine.error:
            return False
        self._credits[request.name] = credit
        request.deadline, request.is_unattended = math.inf, True
        self._engine.post(request)
        return True

    def renew_credit(self, name: bytes) -> None:
        """Any thread."""
        if len(self._credits) >= CREDITED_CHANNELS:
            self._credits.clear()
        self._credits[name] = CREDIT

    def report(self, error: Error, was_queued: bool) -> None:
        """Of a message whose publish has returned."""
        self._has_queued_failure = self._has_queued_failure or was_queued
        self._refusal, self._is_reported = error, False
        if time.monotonic() >= self._warn_at:  # each warning takes a thread
            self._warn_at = time.monotonic() + NOTICE_AFTER
            warn("a message was not stored, although its publish had returned: %s", error)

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
        return bool(self._unacked) or any(isinstance(request, Publish) for request in self._engine.requests.values())

    def has_queued(self) -> bool:
        return bool(self._unacked or self._unattended())

    def _unattended(self) -> list[Publish]:
        return [each for queue in self._queues.values() for each in queue.values() if each.is_unattended]

    def _end_queued(self) -> None:
        """The close raises what no flush has."""
        unattended = self._unattended()
        for request in unattended:
            self._engine.finish(request, SPOOLED)  # they are reported together
        if left := len(self._unacked) + len(unattended):
            self._engine.close_error = Timeout("timeout", f"queued messages were not acknowledged: {left}")
            warn("%s", self._engine.close_error.message, wait=HURRIED_CLOSE)
        elif self._has_queued_failure and not self._is_reported:
            self._engine.close_error = self._refusal

    def end(self) -> None:
        self._end_queued()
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
        if not self._engine.connected and not request.only_queues:
            return False
        err = tf.peer_send(self._engine.peer, request.name, request.body, len(request.body), request.options,
                           request.cookie)
        if err == tf.AGAIN:
            return False
        if err:
            self._engine.fail(request, tf.last_error())
        elif request.only_queues:
            self._unacked.add(request.cookie)
            self._engine.finish(request, SPOOLED)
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
        if self._has_spool:
            return
        cookie = tf.event_number(event, b"cookie")
        if request := self._engine.requests.get(cookie):
            self._engine.finish(request, read_ack(event, isinstance(request, Publish) and request.has_receipt))
        else:
            self._unacked.discard(cookie)

    def _refused(self, event: int) -> None:
        code, text = tf.event_reason(event)
        cookie = tf.event_number(event, b"cookie")
        if not self._has_spool and (request := self._engine.requests.get(cookie)):
            self._engine.fail(request, Refused(code, text))
            return
        if channel := tf.event_text(event, b"channel"):
            text = f"{channel}: {text}"
        if is_kept := self._has_spool and tf.event_number(event, b"retryable") != 0:
            text += "; the messages stay in the spool"
        refusal = Refused(code, text)
        refusal.sent = is_kept
        self.report(refusal, was_queued=cookie in self._unacked)
        self._unacked.discard(cookie)
