"""The parts of references, promises and exported objects that never wait, and so serve both interfaces."""
from typing import TYPE_CHECKING, Any

from . import _arguments as arguments
from ._engine import Wait, fresh
from ._handles import Handle, Slot
from ._objects import Service
from ._values import Refused, Self

if TYPE_CHECKING:
    from ._client import Client

CODE_MAX = 64
MESSAGE_MAX = 256


class Scoped(Handle):
    """Works with both `with` and `async with`."""

    def _leave(self) -> None:
        raise NotImplementedError

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._leave()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._leave()


class BaseReference(Scoped):
    def __init__(self, client: "Client", slot: Slot) -> None:
        super().__init__(slot)
        self._client = client

    @property
    def revoked(self) -> Refused | None:
        """The error with which calls now fail, once the object was revoked or its connection was lost."""
        result = self._slot.result
        return result.revoked if isinstance(result, BaseReference) else self._slot.revoked

    def drop(self) -> None:
        """Gives the reference up, as leaving `with` and garbage collection do. Calls that were started continue."""
        self._hold = None

    _leave = drop

    def _until_settled(self, timeout: object) -> Wait | None:
        slot, deadline = self._slot, arguments.deadline(timeout)
        self._take(slot.engine)
        return None if slot.is_settled else Wait(slot.engine, slot.waits, lambda: slot.is_settled, deadline, sent=True)

    def _outcome(self) -> Any:
        result, error = self._slot.result, self._slot.error
        self._take(self._slot.engine)
        if error:
            raise fresh(error, error.sent)
        return result


class Object(Scoped):
    """An object of this program, made by `export`. Pass it in a call or an answer.

    It lives until it is closed, or until neither the program nor any holder refers to it."""

    def __init__(self, client: "Client", service: Service) -> None:
        super().__init__(service)
        self._client = client
        self._service = service

    def revoke(self, code: str = "revoked", message: str = "the object was revoked", *, hard: bool = False) -> None:
        """Makes all further calls raise Refused(code, message). Running handlers can still answer.

        References keep their identity unless `hard` is set. The first revocation counts, or a later hard one."""
        encoded = arguments.text("code", code), arguments.text("message", message) if message != "" else b""
        if len(encoded[0]) > CODE_MAX or len(encoded[1]) > MESSAGE_MAX:
            raise ValueError(f"code must have at most {CODE_MAX} bytes, and message at most {MESSAGE_MAX}")
        arguments.flag("hard", hard)
        self._service.revoke(*encoded, hard)

    def close(self) -> None:
        """Revokes the object softly and deletes it, as leaving `with` does. `on_drop` is not called after that."""
        self.revoke()
        self._service.close()
        self._hold = None

    _leave = close
