#!/usr/bin/python3
"""Keeps the latest message of each channel that matches a pattern, and serves them as the object "latest".

    service.py KEY URI PATTERN
    twofold call URI latest get CHANNEL
    twofold call URI latest routes"""
import asyncio
import sys

import twofold


async def main(key: str, uri: str, pattern: str) -> None:
    latest: dict[bytes, bytes] = {}

    async def answer(method: str, body: bytes) -> bytes | str:
        if method == "routes":
            return "".join(f"{route.kind} {route.state}\n" for route in await relay.routes())
        if method != "get":
            raise twofold.Refused("bad_request", "the methods are get and routes")
        if body not in latest:
            raise twofold.Refused("no_value", "the channel has no message")
        return latest[body]

    async def collect() -> None:
        async for m in relay.subscribe(pattern, start="last"):
            latest[m.channel.encode()] = m.body

    async with twofold.aio.connect(uri, identity=key) as relay, relay.serve("latest", answer) as server:
        print("serving", flush=True)
        await asyncio.gather(collect(), server.wait())  # wait() raises an error if another key gets the name


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    try:
        asyncio.run(main(*sys.argv[1:]))
    except twofold.Error as error:
        sys.exit(f"service: {error}")
    except KeyboardInterrupt:
        sys.exit(130)
