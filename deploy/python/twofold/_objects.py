"""Objects that this connection serves, under a name or through references."""
import contextlib
import time
from collections import deque
from collections.abc import Callable
from contextvars import ContextVar
from ctypes import c_uint64
from typing import NamedTuple

from . import _arguments as arguments, _library as tf
from ._engine import Engine, Wait, Waits, fresh, log, warn
from ._handles import CALL_EXPIRED, Handle, Hold, Imports, Slot, references, take_all
from ._values import Closed, Error, Invalid, Refused, Timeout

WAITING_CALLS = 1024  # per served object; more are rejected
WAITING_BYTES = 16 * 1024 * 1024
# A call whose handler has answered with a promise does not inherit these codes.
NOT_STARTED = "cancelled", "not_found", "forbidden", "draining", "unavailable", "overloaded", "revoked"

current_job: ContextVar["Deadline | None"] = ContextVar("twofold.current_job", default=None)


def _now() -> float:
    """Unlike time.monotonic, this also counts the time that the machine was suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Deadline(NamedTuple):
    at: float | None


def time_left() -> float | None:
    """In a handler, returns the seconds that remain of the caller's timeout, or None if there is none."""
    deadline = current_job.get()
    return None if deadline is None or deadline.at is None else max(0.0, deadline.at - _now())


class Answer(NamedTuple):
    data: bytes | None  # None: the answer is the only reference
    holds: list[Hold]


def _answer_of(engine: Engine, result: object) -> Answer:
    if isinstance(result, Handle):
        return Answer(None, take_all(engine, [result]))
    data = b"" if result is None else arguments.data("the handler's result", result)
    return Answer(data, take_all(engine, references(data)))


def _outcome_of(promise: Slot) -> Answer | Error:
    """The answer for a promise that has settled. The library gives the same for one that settles later."""
    if promise.error and (isinstance(promise.error, Timeout) or promise.error.code in NOT_STARTED):
        return Refused("failed", "the promised call did not start")
    try:
        return promise.error or _answer_of(promise.engine, promise.result)
    except Error as error:  # the program has dropped a reference in it
        return Refused("failed", error.message)


class Job(NamedTuple):
    """An incoming call. The interface calls `begin`, the handler, and then `answer` or `fail`, from any thread."""

    service: "Service"
    promise: int
    method: str
    body: bytes
    deadline: Deadline

    def begin(self) -> bool:
        """Rejects the call and returns False if the handler must not run any more."""
        current_job.set(self.deadline)
        refusal = self.service.revoked
        if not refusal and time_left() == 0:
            refusal = Refused(CALL_EXPIRED, "the call waited too long for its handler")
        if refusal:
            self._reject(refusal)
        return not refusal

    def answer(self, result: object) -> None:
        service, promise = self.service, self.promise
        answer = _answer_of(service.engine, result)
        service.engine.post(lambda: service.done(promise, answer))

    def fail(self, error: BaseException) -> None:
        """The code of a nested request's error would tell the caller that this call never started."""
        if not isinstance(error, Refused) or error._is_from_library:
            if isinstance(error, Exception):
                log.error("the handler of %s failed on method %r", self.service.name.decode() or "an exported object",
                          self.method, exc_info=error)
            error = Refused("failed", f"the handler raised {type(error).__name__}")
        self._reject(error)

    def _reject(self, error: Refused) -> None:
        service, promise = self.service, self.promise
        refusal = Refused(str(error.code), str(error.message))
        service.engine.post(lambda: service.done(promise, refusal))


class Service(Slot):
    """One served object. Without a name, it lives while the program or any other node refers to it."""

    def __init__(self, host: "Host", name: bytes, run: Callable[[Job], object], concurrency: int,
                 on_drop: Callable[[], object] | None = None) -> None:
        super().__init__(host.engine)
        self.name: bytes = name
        self.published = False
        self._host = host
        self._run = run
        self._on_drop = on_drop
        self._is_lent = False
        self._is_awaited = False
        self._free = concurrency
        self._waiting: deque[Job] = deque()
        self._waiting_bytes = 0

    # Any thread

    def until_published(self, deadline: float) -> Wait:
        return Wait(self.engine, self.waits, lambda: self._check() or self.published, deadline)

    def until_ended(self, deadline: float) -> Wait:
        self._is_awaited = True
        return Wait(self.engine, self.waits, self._check, deadline)

    def until_withdrawn(self, deadline: float) -> Wait:
        return Wait(self.engine, self.waits, lambda: not self.published or not self.engine.connected, deadline, True)

    def close(self) -> None:
        self.engine.post(lambda: self.end(Closed("closed", "the server is closed")))

    def revoke(self, code: bytes, message: bytes, hard: bool) -> None:
        """No handler starts after this has returned."""
        if hard or not self.revoked:
            self.revoked = fresh(Refused(code.decode(), message.decode()))
            self.engine.post(lambda: self._revoke(code, message, hard))

    # The engine's thread

    def end(self, error: Error) -> None:
        if not self.error:
            self.error = error
            self._reject_waiting(self.revoked or Refused("closed", "the server is closed"))
            self._host.release(self)
            self.waits.notify()

    def warn_of_loss(self, error: Error) -> None:
        if self.published and not self._is_awaited:
            warn("the name %s is no longer served: %s", self.name.decode(), str(error))

    def passed(self) -> None:
        self._is_lent = True

    def release(self) -> None:
        super().release()
        if not self._is_lent:
            self._host.release(self)

    def dropped(self) -> None:
        self._is_lent = False
        if self._on_drop:
            with contextlib.suppress(RuntimeError):  # no thread can start, or the event loop is closed
                self._on_drop()
        if self.is_released:
            self._host.release(self)

    def add(self, job: Job) -> None:
        if len(self._waiting) == WAITING_CALLS or self._waiting_bytes > WAITING_BYTES:
            self._reject(job.promise, "overloaded", "too many calls are waiting")
            return
        self._waiting.append(job)
        self._waiting_bytes += len(job.body)
        self._start_jobs()

    def done(self, promise: int, result: Answer | Error) -> None:
        if isinstance(result, Answer) and result.data is None and result.holds[0].slot.is_settled:
            result = _outcome_of(result.holds[0].slot)
        if isinstance(result, Error):
            self._reject(promise, result.code, result.message)
        elif promise:
            try:
                self._answer(promise, result)
            except Error as error:
                code = error.code if error.code == "message_too_large" else "failed"  # both say that it has run
                self._reject(promise, code, f"cannot send the answer: {error.message}")
        self._host.running -= 1
        self.add_room(1)

    def add_room(self, handlers: int) -> None:
        self._free += handlers
        self._start_jobs()

    def _check(self) -> bool:
        if self.error:
            raise fresh(self.error)
        return False

    def _revoke(self, code: bytes, message: bytes, hard: bool) -> None:
        self.engine.must_drain = True
        tf.object_revoke(self.engine.node, self.local, hard, code, message)  # without memory, `begin` still refuses
        self._reject_waiting(Refused(code.decode(), message.decode()))

    def _answer(self, promise: int, answer: Answer) -> None:
        passed = [hold.slot.final() for hold in answer.holds]
        if answer.data is None:
            tf.check(tf.promise_answer_object(self.engine.node, promise, passed[0].local))
        else:
            tf.check(tf.promise_answer_with(self.engine.node, promise,
                                            tf.payload(answer.data, [slot.local for slot in passed])))
        for slot in passed:
            slot.passed()

    def _start_jobs(self) -> None:
        while self._waiting and self._free > 0:
            job = self._waiting.popleft()
            self._waiting_bytes -= len(job.body)
            try:
                self._run(job)
            except RuntimeError as error:  # no thread can start, or the event loop is closed
                self._reject(job.promise, "unavailable", str(error))
                continue
            self._free -= 1
            self._host.running += 1

    def _reject_waiting(self, error: Error) -> None:
        while self._waiting:
            self._reject(self._waiting.popleft().promise, error.code, error.message)
        self._waiting_bytes = 0

    def _reject(self, promise: int, code: str, message: str) -> None:
        node, text = self.engine.node, message.encode(errors="replace")
        if promise and tf.promise_reject(node, promise, code.encode(errors="replace"), text):
            tf.promise_reject(node, promise, b"failed", text)  # the handler's code was invalid


class Host:
    def __init__(self, engine: Engine, imports: Imports) -> None:
        self.engine = engine
        self.running = 0  # handlers
        self.closers = Waits()  # handlers that wait in close()
        self.named: dict[bytes, Service] = {}
        self.objects: dict[int, Service] = {}
        self._imports = imports
        imports.own = self.objects.get
        self._withdrawing: dict[bytes, Service] = {}
        engine.handlers.update(called=self._called, dropped=self._dropped, published=self._published,
                               publish_refused=self._refused, withdrawn=self._withdrawn)

    def open(self, service: Service) -> None:
        try:
            if self.engine.error:
                raise fresh(self.engine.error)
            if service.name in self.named:
                raise Invalid("name_taken", f"this connection already serves {service.name.decode()}")
            tf.check(tf.object_new(self.engine.node, local := c_uint64()))
            service.local = local.value
            if service.name:
                tf.check(tf.object_publish(self.engine.peer, service.name, service.local))
                self.named[service.name] = service
        except Error as error:
            service.end(error)
            return
        self.objects[service.local] = service

    def release(self, service: Service) -> None:
        if self.objects.pop(service.local, None) and service.name:
            del self.named[service.name]
            tf.object_withdraw(self.engine.peer, service.name)
            if service.published:
                self._withdrawing[service.name] = service
        tf.node_unexport(self.engine.node, service.local)

    def step(self) -> None:
        """Lets handlers return from close() when nothing else is left to wait for, so that they can still answer."""
        if not self.closers or self.running > len(self.closers):
            return
        if not any(part.is_busy() for part in self.engine.parts if part is not self):
            while self.closers:
                self.engine.finish(self.closers.popitem()[1], None)

    def close(self, error: Error) -> None:
        for service in list(self.named.values()):  # the others may be needed by the calls that closing waits for
            service.end(error)

    def is_busy(self) -> bool:
        return self.running > 0

    def end(self) -> None:
        if isinstance(self.engine.error, Refused):
            for service in self.named.values():
                service.warn_of_loss(self.engine.error)
        self.named.clear()
        self.objects.clear()

    def _called(self, event: int) -> None:
        promise = tf.event_number(event, b"promise")
        self.engine.must_drain = True
        if service := self.objects.get(tf.event_number(event, b"object")):
            now, left_ms = _now(), tf.call_time_left(self.engine.node)
            service.add(Job(service, promise, tf.decode(tf.event_bytes(event, b"method")), self._imports.body(event),
                            Deadline(None if left_ms < 0 else now + left_ms / 1000)))
        elif promise:
            tf.promise_reject(self.engine.node, promise, b"closed", b"the server is closed")

    def _dropped(self, event: int) -> None:
        if service := self.objects.get(tf.event_number(event, b"object")):
            service.dropped()

    def _published(self, event: int) -> None:
        if service := self.named.get(tf.event_bytes(event, b"name")):
            service.published = True
            service.waits.notify()

    def _refused(self, event: int) -> None:
        service, refusal = self.named.get(tf.event_bytes(event, b"name")), Refused(*tf.event_reason(event))
        if service and tf.event_number(event, b"retryable"):
            warn("the name %s is not served until its right returns: %s", service.name.decode(), str(refusal))
        elif service:
            service.warn_of_loss(refusal)
            service.published = False
            service.end(refusal)

    def _withdrawn(self, event: int) -> None:
        if service := self._withdrawing.pop(tf.event_bytes(event, b"name"), None):
            service.published = False
            service.waits.notify()
