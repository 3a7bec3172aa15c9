"""Outgoing calls. The library looks names up and waits for servers. This keeps calls in order until it has room."""
import math
import time
from collections import OrderedDict
from ctypes import c_uint64
from typing import Any

from . import _library as tf
from ._engine import Engine, Request, fresh
from ._handles import Handle, Hold, Imports, Slot
from ._objects import Host, Service, current_job
from ._values import Closed, Error, Refused, Timeout

NESTED_CALLS = 256
WINDOW_BYTES = 2 * 1024 * 1024  # of unanswered calls to one target; more wait, or the receiver would reject them
CALL_BYTES = 8192  # charged for a call, besides its body
PROMISES_MAX = 65536  # the library's limit on what a program holds
TIMEOUT_MS_MAX = 2**31 - 1  # of a C int; a longer timeout does not travel


class Call(Request[Any]):
    """A call to a name or a reference. Without a method, it only looks the name up."""

    timeout_text = "the call was not answered in time"
    promise = 0
    charge = 0
    slot: Slot | None = None  # of the program's promise, which gets the outcome

    def __init__(self, caller: "Caller", target: bytes | Hold, method: bytes | None, body: bytes,
                 references: list[Hold], deadline: float) -> None:
        self.caller = caller
        self.target = target
        self.queue = target.slot.queue if isinstance(target, Hold) else target
        self.is_named = not isinstance(target, Hold)
        self.method = method
        self.body = body
        self.references = references
        self.nested = current_job.get() is not None
        self.deadline = deadline

    def start(self) -> None:
        self.caller.add(self)

    def withdraw(self) -> None:
        self.caller.remove(self)

    def let_go(self) -> None:
        """A traceback can keep a request for long."""
        self.target, self.body, self.references = b"", b"", []


class Caller:
    def __init__(self, engine: Engine, host: Host, imports: Imports) -> None:
        self._engine = engine
        self._host = host
        self._imports = imports
        self._waiting: dict[object, OrderedDict[int, Call]] = {}  # by queue
        self._windows: dict[object, int] = {}
        self._nested: dict[int, Service] = {}
        self._sent: dict[int, Call] = {}  # by promise
        self._promised: set[Call] = set()
        engine.handlers.update(settled=self._settled)

    def add(self, call: Call) -> None:
        if call.slot:
            self._promised.add(call)
        if call.nested and (service := self._own_service(call.target)):
            # A handler that calls this connection brings its own room, or all handlers could wait for each other.
            call.queue = object()
            self._nested[call.cookie] = service
            service.add_room(1)
        if len(self._nested) > NESTED_CALLS:
            self._fail(call, Refused("overloaded", "too many nested calls"))
        elif len(self._promised) > PROMISES_MAX:
            self._fail(call, Refused("overloaded", "too many calls are waiting"))
        else:
            self._waiting.setdefault(call.queue, OrderedDict())[call.cookie] = call
            self._advance(call.queue)

    def remove(self, call: Call) -> None:
        self._waiting.get(call.queue, OrderedDict()).pop(call.cookie, None)
        if self._sent.pop(call.promise, None):
            self._recall(call)
            tf.node_drop(self._engine.node, call.promise)
        if service := self._nested.pop(call.cookie, None):
            service.add_room(-1)
        if call.charge and (rest := self._windows.pop(call.queue) - call.charge):
            self._windows[call.queue] = rest
        if call.slot and call.error:
            call.slot.settle(fresh(call.error, call.sent))
        self._promised.discard(call)
        call.let_go()

    def step(self) -> None:
        while any([self._advance(queue) for queue in list(self._waiting)]):  # a call may wait for a later queue's
            pass

    def close(self, error: Error) -> None:
        pass

    def is_busy(self) -> bool:
        return bool(self._promised)

    def end(self) -> None:
        error = fresh(self._engine.error or Closed("closed"))
        error.sent = True  # whatever its code, a call that has left may have run
        for call in self._sent.values():
            if call.is_named:  # it may still wait for its lookup; the others leave with the node's last output
                self._recall(call)
            self._engine.fail(call, error)
        for call in self._promised:
            assert call.slot
            call.slot.settle(fresh(error, call.sent))

    def _own_service(self, target: bytes | Hold) -> Service | None:
        return self._host.objects.get(target.slot.local) if isinstance(target, Hold) else self._host.named.get(target)

    def _recall(self, call: Call) -> None:
        if tf.peer_cancel_call(self._engine.peer, call.promise):
            call.sent = False

    def _advance(self, key: object) -> bool:
        """Returns True if any call has left the queue."""
        queue = self._waiting[key]
        count = len(queue)
        while queue and self._windows.get(key, 0) < WINDOW_BYTES:
            call = next(iter(queue.values()))
            try:
                if not self._send(call):
                    break
                del queue[call.cookie]
            except Error as error:
                self._fail(call, error.with_traceback(None))
        if not queue:
            del self._waiting[key]
        return len(queue) < count

    def _send(self, call: Call) -> bool:
        """Returns False if the call has to wait, for room or for the call of a promise that it uses."""
        target = call.target.slot.final() if isinstance(call.target, Hold) else call.target
        passed = [hold.slot.final() for hold in call.references]
        if not all(slot.local for slot in passed) or (isinstance(target, Slot) and not target.local):
            return False
        payload, promise = tf.payload(call.body, [slot.local for slot in passed]), c_uint64()
        left_ms = max(0, call.deadline - time.monotonic()) * 1000
        timeout_ms = math.ceil(left_ms) if left_ms < TIMEOUT_MS_MAX else -1
        if isinstance(target, Slot):
            err = tf.object_call_with(self._engine.node, target.local, call.method, payload, timeout_ms, promise)
        else:
            err = tf.peer_call(self._engine.peer, target, call.method, payload, timeout_ms, promise)
        if err == tf.AGAIN:
            return False
        tf.check(err)
        for slot in passed:
            slot.passed()
        call.sent, call.promise, call.charge = True, promise.value, len(call.body) + CALL_BYTES
        self._windows[call.queue] = self._windows.get(call.queue, 0) + call.charge
        self._sent[call.promise] = call
        if call.slot:
            call.slot.local = call.promise
        call.let_go()
        return True

    def _fail(self, call: Call, error: Error) -> None:
        self._engine.fail(call, error)
        self.remove(call)

    def _settled(self, event: int) -> None:
        outcome = self._imports.outcome(event)
        call = self._sent.pop(tf.event_number(event, b"promise"), None)
        if call is None:
            return
        if isinstance(outcome, Timeout):  # it did not start, and never will
            call.sent = False
            outcome = Timeout("timeout", self._engine.describe_wait() or outcome.message)
        if isinstance(outcome, Error):
            self._fail(call, outcome)
            return
        if call.slot:
            if isinstance(outcome, Handle):  # calls to the object follow those to its promise
                outcome._slot.queue = call.slot.queue
            call.slot.settle(outcome)
        self._engine.finish(call, None if call.slot else outcome)
        self.remove(call)
