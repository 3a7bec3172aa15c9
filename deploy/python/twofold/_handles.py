"""References to objects and promises: what the program holds, and what the engine knows about each."""
from collections.abc import Callable, Iterable
from typing import Any

from . import _arguments as arguments, _library as tf
from ._engine import Engine, Waits, fresh
from ._values import Closed, Error, Invalid, Refused, Self, Timeout

CALL_EXPIRED = "call_expired"
REFERENCES_MAX = 1024  # in one call or answer


class Slot:
    """The engine's state of one reference, promise or exported object. Only its thread changes it."""

    local = 0  # the library's number; 0 while a promise's call waits to be sent
    error: Error | None = None
    revoked: Refused | None = None
    is_settled = False
    is_released = False
    result: Any = None  # of a promise

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self.identity: object = object()  # the same for all references to one object
        self.queue = self.identity  # calls with the same one keep their order
        self.waits = Waits()

    def settle(self, outcome: Any) -> None:
        if isinstance(outcome, Error):
            self.error = outcome
        elif not self.is_released:
            self.result = outcome
        self.is_settled = True
        self.waits.notify()

    def final(self) -> "Slot":
        """Returns what this stands for now, or raises the reason why it cannot be called or passed."""
        if self.error:
            raise fresh(self.error, self.error.sent)
        if not self.is_settled:
            return self
        if not isinstance(self.result, Handle):
            raise Refused("cannot_send_to_data", "the target was resolved to data")
        return self.result._take(self.engine).slot.final()

    def passed(self) -> None:
        """A call or an answer has mentioned it."""

    def release(self) -> None:
        """The program, and every call that waits, has let go of it."""
        self.is_released, self.result = True, None


class Hold:
    """Keeps a slot. The program's handle and each call that waits share one, so a drop never overtakes a call."""

    def __init__(self, slot: Slot) -> None:
        self.slot = slot

    def __del__(self) -> None:
        self.slot.engine.post(self.slot.release)


class Handle:
    """A reference, a promise or an exported object: anything that a call or an answer can carry."""

    def __init__(self, slot: Slot) -> None:
        self._slot = slot
        self._hold: Hold | None = Hold(slot)

    def _take(self, engine: Engine) -> Hold:
        if engine is not self._slot.engine:
            raise Invalid("usage", "the reference belongs to another connection")
        if not (hold := self._hold):
            raise Closed("closed", "the reference was dropped")
        return hold

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Handle):
            return NotImplemented
        return self._slot.engine is other._slot.engine and self._slot.identity == other._slot.identity

    def __hash__(self) -> int:
        return hash(self._slot.identity)

    def __reduce__(self) -> Any:
        raise TypeError("a reference cannot be copied or pickled; pass it in a call")


class Data(bytes):
    """A body or an answer that carries references."""

    references: tuple[Any, ...]

    def __new__(cls, body: arguments.Body = b"", references: Iterable[Handle] = ()) -> Self:
        data = super().__new__(cls, arguments.data("body", body))
        data.references = tuple(references)
        return data


def references(body: bytes) -> tuple[Any, ...]:
    """Returns the references that came with a body or an answer."""
    return body.references if isinstance(body, Data) else ()


def take_all(engine: Engine, handles: object) -> list[Hold]:
    if not isinstance(handles, Iterable):
        raise arguments.wrong_type("references", "a list", handles)
    items = list(handles)
    if len(items) > REFERENCES_MAX:
        raise Invalid("usage", f"a call or an answer carries at most {REFERENCES_MAX} references")
    for item in items:
        if not isinstance(item, Handle):
            raise arguments.wrong_type("each reference", "a Reference, a Promise or an Object", item)
    return [item._take(engine) for item in items]


class Import(Slot):
    """A reference that arrived in a call or an answer."""

    def __init__(self, imports: "Imports", local: int) -> None:
        super().__init__(imports.engine)
        self.local = local
        self.identity = self.queue = own.identity if (own := imports.own(local)) else local
        self._imports = imports

    def release(self) -> None:
        super().release()
        self._imports.drop(self)


class Imports:
    """Makes the handles for references that arrive, and tells them of revocations and resolutions."""

    def __init__(self, engine: Engine, wrap: Callable[[Slot], Handle]) -> None:
        self.engine = engine
        self.own: Callable[[int], Slot | None] = lambda _: None  # finds an object of this connection
        self._wrap = wrap
        self._slots: dict[int, set[Slot]] = {}
        engine.handlers.update(revoked=self._revoked)

    def body(self, event: int) -> bytes:
        data = tf.event_bytes(event, b"data")
        if count := tf.event_number(event, b"references"):
            return Data(data, [self._hold(tf.event_reference(event, index)) for index in range(count)])
        return data

    def outcome(self, event: int) -> bytes | Handle | Error:
        """Reads how a promise has settled, and tells the references to it."""
        result: bytes | Handle | Error
        if tf.event_number(event, b"rejected"):
            code, text = tf.event_reason(event)
            result = Timeout("timeout", text) if code == CALL_EXPIRED else Refused(code, text)
            result.sent = tf.event_number(event, b"sent") != 0
        elif local := tf.event_number(event, b"object"):
            result = self._hold(local)
        else:
            result = self.body(event)
        for slot in self._slots.pop(tf.event_number(event, b"promise"), ()):
            slot.settle(result)
        return result

    def drop(self, slot: Slot) -> None:
        slots = self._slots.get(slot.local, set())
        if slot in slots:
            slots.remove(slot)
            if not slots:
                del self._slots[slot.local]
            tf.node_drop(self.engine.node, slot.local)

    def _hold(self, local: int) -> Handle:
        slot = Import(self, local)
        if tf.node_hold(self.engine.node, local):
            slot.error = Error("unavailable", "the reference could not be kept")
        else:
            slots = self._slots.setdefault(local, set())
            slot.revoked = next((other.revoked for other in slots), None)
            slots.add(slot)
        return self._wrap(slot)

    def _revoked(self, event: int) -> None:
        for slot in self._slots.get(tf.event_number(event, b"object"), ()):
            slot.revoked = fresh(Refused(*tf.event_reason(event)))
