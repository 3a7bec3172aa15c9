"""Passes a spool from a connection that is closing to those that wait for it, in the order of their arrival.

Only the library's lock guards the spool. The signals here are shared record locks on its directory, which need no disk
space and end with their process. An offset stands for a time of the monotonic clock, so the signals of a stopped
process expire too. Where the directory cannot be locked, nobody waits.

A job in a default `close()` keeps its spool during a handshake or while it has a route, so that frequent jobs also send
on a slow link. A waiting job takes over earlier if its `timeout` is near, or if it was already waiting when that close
began. A holder that has itself waited gets 2 s to begin its close before others raise `Invalid`."""
import contextlib
import fcntl
import os
import struct
import time
import weakref

POLL = 0.02  # seconds between two looks at the locks; each job in the queue adds about this much delay
PATIENCE = 30.0  # seconds in the queue: twice the longest default close
URGENT = 1.5  # seconds before a waiter's deadline: time for the holder and earlier waiters to end

_OFFERS, _WAITERS, _DEADLINES = 1 << 60, 2 << 60, 3 << 60  # the offsets that stand for the time 0
_BYTES_PER_SECOND = 1_000_000
_FLOCK = struct.Struct("hhqqi4x")  # type, whence, start, length and pid
_F_OFD_GETLK, _F_OFD_SETLK = 36, 37  # a Python that was built with old headers lacks these names


def _span(kind: int, origin: int, start: float, seconds: float) -> bytes:
    length = max(1, int(seconds * _BYTES_PER_SECOND))
    return _FLOCK.pack(kind, os.SEEK_SET, origin + int(start * _BYTES_PER_SECOND), length, 0)


def _release(fd: int, owner: int) -> None:
    """The child of a fork shares the locks. So it must leave them alone, and closing would not end them."""
    if os.getpid() == owner:
        with contextlib.suppress(OSError):
            fcntl.fcntl(fd, _F_OFD_SETLK, _FLOCK.pack(fcntl.F_UNLCK, os.SEEK_SET, 0, 0, 0))
        os.close(fd)


class Handover:
    """The signals of one holder or waiter. It sees only those of the others. An empty path stands for no spool."""

    def __init__(self, path: bytes) -> None:
        self.waiting_since: float | None = None
        self._path = path
        self._fd: int | None = None

    def offer(self, seconds: float) -> None:
        """Announces that the spool is likely to be free within this time."""
        self._lock(_OFFERS, time.monotonic(), seconds)

    def is_offered(self) -> bool:
        return self._is_locked(_OFFERS, time.monotonic(), 0)

    def join_queue(self, deadline: float) -> None:
        if self.waiting_since is None:
            self.waiting_since = time.monotonic()
            self._lock(_WAITERS, self.waiting_since, 0)
            self._lock(_DEADLINES, min(deadline, self.waiting_since + PATIENCE), 0)

    def has_waiter(self) -> bool:
        """True if another connection waits. For one in the queue, only those before it count."""
        now = time.monotonic()
        oldest = now - PATIENCE
        return self._is_locked(_WAITERS, oldest, (self.waiting_since or now) - oldest)

    def has_urgent_waiter(self) -> bool:
        return self._is_locked(_DEADLINES, time.monotonic(), URGENT)

    def withdraw(self) -> None:
        """Ends the offer, or leaves the queue."""
        self.waiting_since = None
        if self._fd is not None:
            self._fd = None
            self._release()

    def _directory(self) -> int:
        if self._fd is None:
            self._fd = os.open(self._path, os.O_RDONLY | os.O_DIRECTORY)
            self._release = weakref.finalize(self, _release, self._fd, os.getpid())
            self._release.atexit = False
        return self._fd

    def _lock(self, origin: int, start: float, seconds: float) -> None:
        with contextlib.suppress(OSError):
            fcntl.fcntl(self._directory(), _F_OFD_SETLK, _span(fcntl.F_RDLCK, origin, start, seconds))

    def _is_locked(self, origin: int, start: float, seconds: float) -> bool:
        try:
            found = fcntl.fcntl(self._directory(), _F_OFD_GETLK, _span(fcntl.F_WRLCK, origin, start, seconds))
        except OSError:
            return False
        return bool(_FLOCK.unpack(found)[0] != fcntl.F_UNLCK)
