"""Exceptions and results."""
import hashlib
import re
import sys
from dataclasses import dataclass, fields
from datetime import datetime, timedelta, timezone
from typing import TYPE_CHECKING, Any, NamedTuple

if sys.version_info >= (3, 11):
    from typing import Self as Self
elif TYPE_CHECKING:
    from typing_extensions import Self as Self
else:
    Self = Any

BRIDGE_ID = re.compile(r"b~([0-9]{1,19})~(?!0+~)([0-9]{1,19})~([0-9a-f]{16})")
CLOCK_SET_MS = 1577836800000  # a bridge may correct the seconds of an earlier time, and then writes a leading zero
EPOCH = datetime.fromtimestamp(0, timezone.utc)
LATEST_MS = 253402300799000  # a datetime ends with the year 9999


class Error(Exception):
    """The base of twofold's exceptions. `code` is stable; `message` is for people."""

    sent = False
    """The message or call may have taken effect, or may still do so."""

    _is_from_library = False  # so it is no rejection that a handler has chosen

    def __init__(self, code: str, message: str = "") -> None:
        self.args = (code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        text = f"{self.code}: {self.message}" if self.message else str(self.code)
        return "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text)  # it may come from a peer


class Refused(Error):
    """The relay or the called object refused a request. A handler creates one to reject a call."""


class Ended(Refused):
    """A subscription was ended by the relay or by another subscriber."""


class Timeout(Error, TimeoutError):
    """The timeout has passed."""


class Closed(Error):
    """The connection, subscription or server is closed."""


class Invalid(Error, ValueError):
    """The library rejected an argument."""


@dataclass(frozen=True, slots=True)
class Copy:
    """What became of one route's copy of a message. `state` is "delivered", "left_out", "failed" or "unconfirmed"."""

    kind: str
    state: str
    reason: str


class Ack(NamedTuple):
    """The relay has stored a message. With `duplicate`, it had done so before, under this `seq`.

    With a spool, the message is on the local disk, and `seq` is 0."""

    seq: int
    duplicate: bool

    @property
    def receipt(self) -> tuple[Copy, ...]:
        """One copy for each of `routes()`, if the publish asked for a receipt."""
        return ()


class AckWithReceipt(Ack):
    """Programs unpack an Ack, so the receipt is not one of its items."""

    copies: tuple[Copy, ...]

    @property
    def receipt(self) -> tuple[Copy, ...]:
        return self.copies


@dataclass(frozen=True, slots=True)
class Channel:
    """A channel of the relay. It holds the messages from `first` to `head`, which take `bytes`."""

    name: str
    first: int
    head: int
    bytes: int
    closed: bool


@dataclass(frozen=True, slots=True)
class Gap:
    """Messages that a subscription does not receive. `seqs` is None if their numbers are unknown."""

    channel: str
    seqs: range | None
    code: str
    message: str

    def __str__(self) -> str:
        which = f"messages {self.seqs.start} to {self.seqs.stop - 1} are" if self.seqs else "messages may be"
        return f"{self.channel}: {which} skipped: {Error(self.code, self.message)}"


@dataclass(frozen=True, slots=True)
class Route:
    """The state of one route. `rtt` is in seconds, and `loss` is between 0 and 1."""

    kind: str
    state: str
    carries: bool
    metered: bool
    interface: str
    local: str
    remote: str
    rtt: float
    loss: float
    sent_bytes: int
    received_bytes: int


class Expiring:
    """Programs pass messages to `dataclasses.astuple`, so the expiry is not one of their fields."""

    __slots__ = ("_expires_ms",)
    _expires_ms: int

    @property
    def expires(self) -> datetime | None:
        """When it expires, or None."""
        expires_ms = getattr(self, "_expires_ms", 0)
        return EPOCH + timedelta(milliseconds=min(expires_ms, LATEST_MS)) if expires_ms else None


@dataclass(slots=True, eq=False)
class Content(Expiring):
    """The fields of a message."""

    channel: str
    seq: int
    body: bytes
    meta: bytes
    id: str
    sender: str
    timestamp_ms: int
    uid: str = ""
    """Unique among all messages of a relay. A message that a bridge sends again after a restore gets a new one."""

    def __reduce__(self) -> tuple[type[Self], tuple[Any, ...], Any]:
        """A pickled message leaves its subscription behind."""
        state = (None, {"_expires_ms": self._expires_ms}) if self.expires else None
        return type(self), tuple(getattr(self, field.name) for field in fields(self)), state

    def __copy__(self) -> Self:
        kind, values, _ = self.__reduce__()
        result = kind(*values)
        for name in (*getattr(kind, "__slots__"), "_expires_ms"):
            if hasattr(self, name):
                setattr(result, name, getattr(self, name))
        return result

    @property
    def client_id(self) -> str:
        """The id that its sender gave it, which other senders and channels may use too. The same as `id`."""
        return self.id

    @property
    def fingerprint(self) -> str:
        """32 hex digits that name the message, also after a restore. Use it to recognize one that comes again."""
        if match := BRIDGE_ID.fullmatch(self.id):
            time_ms = int(match[1])
            if time_ms < CLOCK_SET_MS or match[1].startswith("0"):
                time_ms %= 1000
            lines = f"{self.channel}\n{time_ms}\n{int(match[2])}\n{match[3]}\n"
        else:
            lines = f"{self.channel}\n{self.sender}\n{self.timestamp_ms}\n{self.id}\n"
        return hashlib.sha256(lines.encode()).hexdigest()[:32]

    @property
    def text(self) -> str:
        """The body, decoded as UTF-8."""
        return self.body.decode()

    @property
    def time(self) -> datetime:
        """When the relay stored the message."""
        return EPOCH + timedelta(milliseconds=self.timestamp_ms)

    @property
    def source_seq(self) -> int | None:
        """Its seq in the channel from which a bridge has brought it, or None."""
        match = BRIDGE_ID.fullmatch(self.id)
        return int(match[2]) if match else None

    @property
    def source_time(self) -> datetime | None:
        """When that channel stored it, or None."""
        match = BRIDGE_ID.fullmatch(self.id)
        return EPOCH + timedelta(milliseconds=int(match[1])) if match else None
