#!/usr/bin/env python3
"""Sends a large file through a channel, in parts, to any number of receivers.

    large_file.py send depot maps city.map
    large_file.py receive local maps FOLDER

Both show their progress on stderr, wait through outages, and continue where they stopped when they are run again.
`send` starts from the beginning if it had finished, if it may not read the channel, or if something else was published
there meanwhile.

The receiver collects the parts in FOLDER/.partial, and checks the file's SHA-256. It then renames the file into place
and prints its path. Whoever can write to the channel can replace files in FOLDER, but nowhere else. Files arrive oldest
first, so with --once a new receiver can get an outdated version.

The receiver's warnings:

  "bytes ... are missing", "wrong hash"
      Parts were deleted before it read them, or were damaged on its disk. It keeps the previous version, and goes on.
      Check that the channel's max_bytes has room for two files at each relay, and send the file again.
  "bytes from ... on are still missing"
      Another file has arrived, but the end of this one has not. If its sender has stopped, send it again, or delete it
      from FOLDER/.partial.
  "skipped message"
      The message is not a part, or its file name is unsafe. Use the channel only for this program.
  "No space left on device"
      FOLDER needs room for the old and the new version. Make room, and run the receiver again."""
import argparse
import dataclasses
import hashlib
import json
import os
import subprocess
import sys
import unicodedata
import uuid
from collections.abc import Iterator
from pathlib import Path

import twofold

PART_BYTES = 1_000_000  # fits a message of 1 MiB, with its metadata
NAME_BYTES = 255  # the limit of Linux file systems
JOINERS = "\u200c\u200d"  # Persian and many emoji need these
QUIET_SECONDS = 10  # the next part arrives within this time on a link of 1 Mbit/s


@dataclasses.dataclass(frozen=True)
class Part:
    """The metadata of each message. It describes the whole file, since a receiver may begin at any part."""

    name: str
    size: int
    sha256: str
    transfer: str  # new each time that a file is sent, or the relay would drop its parts as duplicates
    offset: int

    @property
    def end(self) -> int:
        return min(self.offset + PART_BYTES, self.size)

    @property
    def is_last(self) -> bool:
        return self.end == self.size


def is_text(letter: str) -> bool:
    return letter.isprintable() or unicodedata.category(letter) == "Zs" or letter in JOINERS


def check_name(name: str) -> None:
    """Accepts only a name that stays in the receiver's folder, and out of its .partial."""
    is_plain = all(map(is_text, name)) and "/" not in name and not name.startswith(".")
    if not is_plain or not 0 < len(name.encode()) <= NAME_BYTES:
        raise ValueError(f"invalid file name {name!r}: it must be printable, without a slash or a leading dot")


def parse_part(message: twofold.Message) -> Part:
    try:
        part = Part(**json.loads(message.meta))
    except (TypeError, ValueError, RecursionError):
        raise ValueError("it is not a part of a file") from None
    for field in dataclasses.fields(part):
        if type(getattr(part, field.name)) is not field.type:
            raise ValueError(f"its {field.name} has the wrong type")
    check_name(part.name)
    if part.offset < 0 or part.offset + len(message.body) != part.end:
        raise ValueError("its length does not match its offset")
    return part


def hash_file(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while block := file.read(PART_BYTES):
            digest.update(block)
    return digest.hexdigest()


def sync_folder(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def report(text: object) -> None:
    print(text, file=sys.stderr)


def show_progress(part: Part) -> None:
    overwrite = sys.stderr.isatty() and not part.is_last
    print(f"{part.name}: {part.end:,} of {part.size:,} bytes", end="\r" if overwrite else "\n", file=sys.stderr)


def interrupted_part(relay: twofold.Connection, channel: str) -> Part | None:
    """The channel's newest message, if it belongs to an unfinished transfer whose start is still stored."""
    def give_up(gap: twofold.Gap) -> None:
        raise ValueError(gap)

    stored = next((each for each in relay.channels() if each.name == channel), None)
    if stored is None or stored.head < stored.first:
        return None
    with relay.subscribe(channel, start=stored.head, on_gap=give_up) as messages:
        try:
            part = parse_part(messages.next())
        except ValueError:
            return None
    has_start = stored.head - stored.first >= part.offset // PART_BYTES
    return part if has_start and not part.is_last else None


def warn_if_cut(relay: twofold.Connection, channel: str, last: Part) -> None:
    for stored in relay.channels():
        if stored.name == channel and stored.head - stored.first < last.offset // PART_BYTES:
            report(f"{last.name}: {channel} has already deleted the file's start, so a later receiver cannot get it; "
                   "check the channel's max_bytes")


def send(relay: twofold.Connection, channel: str, path: Path) -> None:
    check_name(path.name)
    original = path.stat()
    if not path.is_file():
        raise ValueError(f"{path} is not a regular file")
    part = Part(path.name, original.st_size, hash_file(path), uuid.uuid4().hex, offset=0)
    previous = interrupted_part(relay, channel)
    if previous and (previous.name, previous.sha256) == (part.name, part.sha256):
        part = dataclasses.replace(previous, offset=previous.end)

    with path.open("rb") as file:
        file.seek(part.offset)
        while True:
            body = file.read(PART_BYTES)
            current = os.fstat(file.fileno())
            if (current.st_size, current.st_mtime_ns) != (original.st_size, original.st_mtime_ns):
                raise ValueError(f"{path} has changed; send it again")
            relay.publish(channel, body, id=f"{part.transfer}-{part.offset}", meta=json.dumps(dataclasses.asdict(part)))
            show_progress(part)
            if part.is_last:
                warn_if_cut(relay, channel, part)
                return
            part = dataclasses.replace(part, offset=part.end)


class Folder:
    """Assembles files in PATH/.partial, and moves each to PATH once its hash is right."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.partial = path / ".partial"
        self.partial.mkdir(parents=True, exist_ok=True)
        self.missing: dict[str, str] = {}  # by file name; a newer version makes the report needless

    def add(self, part: Part, body: bytes) -> bool:
        """Returns whether the part completes its file. A part that comes again after a crash does no harm."""
        draft = self.partial / part.name
        self.missing.pop(part.name, None)
        received = draft.stat().st_size if draft.exists() else 0
        if part.offset > received:
            if part.is_last and self.has_file(part):  # as after a crash between the rename and the confirmation
                return True
            if part.is_last:
                self.missing[part.name] = f"bytes {received:,} to {part.offset - 1:,} are missing"
            return False
        with draft.open("ab") as file:
            file.truncate(part.offset)
            file.write(body)
            file.flush()
            os.fsync(file.fileno())
        sync_folder(self.partial)
        show_progress(part)
        return part.is_last and self.finish(part)

    def report_missing(self) -> None:
        for name, problem in self.missing.items():
            report(f"{name}: {problem}; send the file again, unless a newer version is on its way")
        self.missing.clear()

    def has_file(self, part: Part) -> bool:
        target = self.path / part.name
        return target.is_file() and hash_file(target) == part.sha256

    def finish(self, part: Part) -> bool:
        draft = self.partial / part.name
        if hash_file(draft) != part.sha256:
            report(f"{part.name}: wrong hash, so parts are missing or damaged; send the file again")
            draft.unlink()
            return False
        draft.replace(self.path / part.name)
        sync_folder(self.path)
        for other in self.partial.iterdir():  # no later part reveals that the end of a file is missing
            report(f"{other.name}: bytes from {other.stat().st_size:,} on are still missing")
        return True


def follow(messages: twofold.Subscription, folder: Folder) -> Iterator[twofold.Message]:
    """Reports incomplete files only after the backlog, which often begins with the end of an outdated version."""
    for message in messages:
        yield message
        while folder.missing:
            try:
                yield messages.next(QUIET_SECONDS)
            except twofold.Timeout:
                folder.report_missing()


def cursor_of(path: Path) -> str:
    """Each folder has its own position."""
    return "files-" + hashlib.sha256(bytes(path.resolve())).hexdigest()[:16]


def forget_deleted_folder(uri: str, identity: str | None, channel: str, path: Path) -> None:
    """A new folder gets the stored files, even if an earlier one of its name has had them."""
    if (path / ".partial").exists():
        return
    command = ["twofold", "channel", "forget-cursor", "--connect-timeout", "never"]
    command += ["-i", identity] if identity else []
    try:
        subprocess.run([*command, uri, channel, cursor_of(path)], capture_output=True)  # fails if there was none
    except FileNotFoundError:
        report(f"twofold is not in PATH, so files that an earlier {path} has had do not come again")


def receive(relay: twofold.Connection, channel: str, path: Path, once: bool) -> None:
    folder = Folder(path)
    messages = relay.subscribe(channel, durable=cursor_of(path), wait_for_channel=True, on_gap=report)
    for message in follow(messages, folder):
        try:
            part = parse_part(message)
        except ValueError as error:
            report(f"skipped message {message.seq}: {error}")
            message.confirm()
            continue
        is_complete = folder.add(part, message.body)
        if is_complete:
            print(path / part.name, flush=True)  # your work goes here
        message.confirm(wait=True)  # with the wait, a crash repeats at most this part
        if is_complete and once:
            folder.report_missing()
            return


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(dest="command", required=True)
    sender = commands.add_parser("send", help="send one file")
    receiver = commands.add_parser("receive", help="receive files, and print the path of each")
    for command in sender, receiver:
        command.add_argument("uri", help="a URI, a remote's name or local")
        command.add_argument("channel")
        command.add_argument("-i", "--identity", metavar="FILE", help="key file (default: that of the commands)")
    sender.add_argument("file", type=Path)
    receiver.add_argument("folder", type=Path)
    receiver.add_argument("--once", action="store_true", help="exit after one complete file")
    args = parser.parse_args()
    with twofold.connect(args.uri, identity=args.identity, wait=False) as relay:
        if args.command == "send":
            send(relay, args.channel, args.file)
        else:
            forget_deleted_folder(args.uri, args.identity, args.channel, args.folder)
            receive(relay, args.channel, args.folder, args.once)


if __name__ == "__main__":
    try:
        main()
    except (twofold.Error, OSError, ValueError) as error:
        sys.exit(f"large_file: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
