"""Calls to named objects, and objects that this connection serves."""
from collections import OrderedDict, deque
from collections.abc import Callable
from contextvars import ContextVar
from ctypes import c_uint64
from typing import NamedTuple

from . import _arguments as arguments, _library as tf
from ._engine import Engine, Request, Wait, Waits, fresh, log
from ._values import Closed, Error, Invalid, Refused

WAITING_CALLS = 1024  # per served object; more are rejected
WAITING_BYTES = 16 * 1024 * 1024
NESTED_CALLS = 256
WINDOW_BYTES = 2 * 1024 * 1024  # of unanswered calls to one name; more wait, or the receiver would reject them
CALL_BYTES = 8192  # charged for a call, besides its body

in_handler = ContextVar("twofold.in_handler", default=False)


class Call(Request[bytes]):
    """The name is looked up for each call, so a call always reaches the name's current server."""

    timeout_text = "the call was not answered in time"
    target = 0
    promise = 0
    charge = 0

    def __init__(self, caller: "Caller", name: bytes, method: bytes, body: bytes, deadline: float) -> None:
        self.caller = caller
        self.name = name
        self.method = method
        self.body = body
        self.nested = in_handler.get()
        self.deadline = deadline

    def start(self) -> None:
        self.caller.add(self)

    def withdraw(self) -> None:
        self.caller.remove(self)


class Caller:
    def __init__(self, engine: Engine, host: "Host") -> None:
        self._engine = engine
        self._host = host
        self._waiting: dict[bytes, OrderedDict[int, Call]] = {}  # for room in their name's window
        self._windows: dict[bytes, int] = {}
        self._nested: dict[int, Service] = {}
        self._to_look_up: OrderedDict[int, Call] = OrderedDict()
        self._to_send: OrderedDict[int, Call] = OrderedDict()
        self._sent: dict[int, Call] = {}  # by promise
        engine.handlers.update(found=self._found, settled=self._settled)

    def add(self, call: Call) -> None:
        if call.nested and (service := self._host.named.get(call.name)):
            # A handler that calls this connection brings its own room, or all handlers could wait for each other.
            if len(self._nested) == NESTED_CALLS:
                raise Refused("overloaded", "too many nested calls")
            self._nested[call.cookie] = service
            service.add_room(1)
            self._to_look_up[call.cookie] = call
        else:
            self._waiting.setdefault(call.name, OrderedDict())[call.cookie] = call

    def remove(self, call: Call) -> None:
        self._waiting.get(call.name, OrderedDict()).pop(call.cookie, None)
        self._to_look_up.pop(call.cookie, None)
        if self._to_send.pop(call.cookie, None):
            tf.node_drop(self._engine.node, call.target)
        if self._sent.pop(call.promise, None):
            tf.node_drop(self._engine.node, call.promise)
        if service := self._nested.pop(call.cookie, None):
            service.add_room(-1)
        if call.charge and (rest := self._windows.pop(call.name) - call.charge):
            self._windows[call.name] = rest

    def step(self) -> None:
        self._admit()
        while self._advance(self._to_look_up, self._look_up) or self._advance(self._to_send, self._send):
            pass

    def close(self, error: Error) -> None:
        pass

    def is_busy(self) -> bool:
        return False

    def end(self) -> None:
        pass

    def _admit(self) -> None:
        for name, queue in list(self._waiting.items()):
            while queue and self._windows.get(name, 0) < WINDOW_BYTES:
                cookie, call = queue.popitem(last=False)
                call.charge = len(call.body) + CALL_BYTES
                self._windows[name] = self._windows.get(name, 0) + call.charge
                self._to_look_up[cookie] = call
            if not queue:
                del self._waiting[name]

    def _advance(self, queue: OrderedDict[int, Call], action: Callable[[Call], int]) -> bool:
        if not queue or not self._engine.connected:
            return False
        call = next(iter(queue.values()))
        err = action(call)
        if not err:
            del queue[call.cookie]
        elif err != tf.AGAIN:
            self._fail(call, tf.last_error())
            self._admit()
        return err != tf.AGAIN

    def _fail(self, call: Call, error: Error) -> None:
        self._engine.fail(call, error)
        self.remove(call)

    def _look_up(self, call: Call) -> int:
        return int(tf.object_lookup(self._engine.peer, call.name, call.cookie))

    def _send(self, call: Call) -> int:
        promise = c_uint64()
        err: int = tf.object_call(self._engine.node, call.target, call.method, call.body, len(call.body), promise)
        if not err:
            call.sent, call.promise = True, promise.value
            self._sent[call.promise] = call
            tf.node_drop(self._engine.node, call.target)
        return err

    def _found(self, event: int) -> None:
        call, target = self._engine.requests.get(tf.event_number(event, b"cookie")), tf.event_number(event, b"object")
        if not isinstance(call, Call):
            tf.node_drop(self._engine.node, target)
        elif target:
            call.target = target
            self._to_send[call.cookie] = call
        else:
            self._fail(call, Refused(*tf.event_reason(event)))

    def _settled(self, event: int) -> None:
        call = self._sent.pop(tf.event_number(event, b"promise"), None)
        if call is None:
            return
        if tf.event_number(event, b"rejected"):
            self._fail(call, Refused(*tf.event_reason(event)))
        elif tf.event_number(event, b"object"):
            self._fail(call, Error("unsupported", "the answer is an object; only the C library can call it"))
        else:
            self._engine.finish(call, tf.event_bytes(event, b"data"))
            self.remove(call)


class Job(NamedTuple):
    """An incoming call. The interface runs the handler, and then calls `answer` or `fail` from any thread."""

    service: "Service"
    promise: int
    method: str
    body: bytes

    def answer(self, result: object) -> None:
        data = b"" if result is None else arguments.data("the handler's result", result)
        self.service.engine.post(lambda: self.service.done(self, data))

    def fail(self, error: BaseException) -> None:
        if not isinstance(error, Refused):
            if isinstance(error, Exception):
                log.error("the handler of %s failed on method %r", self.service.name.decode(), self.method,
                          exc_info=error)
            error = Refused("failed", f"the handler raised {type(error).__name__}")
        refusal = Refused(str(error.code), str(error.message))
        self.service.engine.post(lambda: self.service.done(self, refusal))


class Service:
    """One served object."""

    def __init__(self, host: "Host", name: bytes, run: Callable[[Job], object], concurrency: int) -> None:
        self.engine: Engine = host.engine
        self.name: bytes = name
        self.object = c_uint64()
        self.error: Error | None = None
        self.published = False
        self.waits = Waits()
        self._host = host
        self._run = run
        self._free = concurrency
        self._waiting: deque[Job] = deque()
        self._waiting_bytes = 0

    # Any thread

    def until_published(self, deadline: float) -> Wait:
        return Wait(self.engine, self.waits, lambda: self._check() or self.published, deadline)

    def until_ended(self, deadline: float) -> Wait:
        return Wait(self.engine, self.waits, self._check, deadline)

    def until_withdrawn(self, deadline: float) -> Wait:
        return Wait(self.engine, self.waits, lambda: not self.published or not self.engine.connected, deadline, True)

    def close(self) -> None:
        self.engine.post(lambda: self.end(Closed("closed", "the server is closed")))

    # The engine's thread

    def end(self, error: Error) -> None:
        if not self.error:
            self.error = error
            while self._waiting:
                self._reject(self._waiting.popleft(), "closed", "the server is closed")
            self._host.release(self)
            self.waits.notify()

    def add(self, job: Job) -> None:
        if len(self._waiting) == WAITING_CALLS or self._waiting_bytes > WAITING_BYTES:
            self._reject(job, "overloaded", "too many calls are waiting")
            return
        self._waiting.append(job)
        self._waiting_bytes += len(job.body)
        self._start_jobs()

    def done(self, job: Job, result: bytes | Error) -> None:
        if isinstance(result, Error):
            self._reject(job, result.code, result.message)
        elif job.promise and tf.promise_answer(self.engine.node, job.promise, result, len(result)):
            error = tf.last_error()
            self._reject(job, error.code, f"cannot send the answer: {error.message}")
        self._host.running -= 1
        self.add_room(1)

    def add_room(self, handlers: int) -> None:
        self._free += handlers
        self._start_jobs()

    def _check(self) -> bool:
        if self.error:
            raise fresh(self.error)
        return False

    def _start_jobs(self) -> None:
        while self._waiting and self._free > 0:
            job = self._waiting.popleft()
            self._waiting_bytes -= len(job.body)
            try:
                self._run(job)
            except RuntimeError as error:  # no thread can start, or the event loop is closed
                self._reject(job, "unavailable", str(error))
                continue
            self._free -= 1
            self._host.running += 1

    def _reject(self, job: Job, code: str, message: str) -> None:
        node, text = self.engine.node, message.encode(errors="replace")
        if job.promise and tf.promise_reject(node, job.promise, code.encode(errors="replace"), text):
            tf.promise_reject(node, job.promise, b"failed", text)  # the handler's code was invalid


class Host:
    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.running = 0  # handlers
        self.named: dict[bytes, Service] = {}
        self._objects: dict[int, Service] = {}
        self._withdrawing: dict[bytes, Service] = {}
        engine.handlers.update(called=self._called, published=self._published, publish_refused=self._refused,
                               withdrawn=self._withdrawn)

    def open(self, service: Service) -> None:
        try:
            if self.engine.error:
                raise fresh(self.engine.error)
            if service.name in self.named:
                raise Invalid("name_taken", f"this connection already serves {service.name.decode()}")
            tf.check(tf.object_new(self.engine.node, service.object))
            tf.check(tf.object_publish(self.engine.peer, service.name, service.object))
        except Error as error:
            service.end(error)
            return
        self.named[service.name] = self._objects[service.object.value] = service

    def release(self, service: Service) -> None:
        if self._objects.pop(service.object.value, None):
            del self.named[service.name]
            tf.object_withdraw(self.engine.peer, service.name)
            if service.published:
                self._withdrawing[service.name] = service
        tf.node_unexport(self.engine.node, service.object)

    def step(self) -> None:
        pass

    def close(self, error: Error) -> None:
        for service in list(self.named.values()):
            service.end(error)

    def is_busy(self) -> bool:
        return self.running > 0

    def end(self) -> None:
        self.named.clear()
        self._objects.clear()

    def _called(self, event: int) -> None:
        promise = tf.event_number(event, b"promise")
        if service := self._objects.get(tf.event_number(event, b"object")):
            service.add(Job(service, promise, tf.decode(tf.event_bytes(event, b"method")),
                            tf.event_bytes(event, b"data")))
        elif promise:
            tf.promise_reject(self.engine.node, promise, b"closed", b"the server is closed")

    def _published(self, event: int) -> None:
        if service := self.named.get(tf.event_bytes(event, b"name")):
            service.published = True
            service.waits.notify()

    def _refused(self, event: int) -> None:
        if service := self.named.get(tf.event_bytes(event, b"name")):
            service.published = False
            service.end(Refused(*tf.event_reason(event)))

    def _withdrawn(self, event: int) -> None:
        if service := self._withdrawing.pop(tf.event_bytes(event, b"name"), None):
            service.published = False
            service.waits.notify()
