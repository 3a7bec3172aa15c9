"""publish_lines.py blocking|asyncio CHANNEL [--spool DIR [--spool-move]]: `twofold pub` in Python."""
import asyncio
import sys

import twofold

interface, channel = sys.argv[1:3]
options = {"spool": sys.argv[4]} if sys.argv[3:] else {}
if sys.argv[5:]:
    options["spool_move"] = True


def blocking():
    with twofold.connect(**options) as relay:
        for line in sys.stdin:
            relay.publish(channel, line.strip())
        relay.flush()


async def asynchronous():
    lines = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    async with twofold.aio.connect(**options) as relay:
        async for line in lines:
            await relay.publish(channel, line.strip())
        await relay.flush()


try:
    blocking() if interface == "blocking" else asyncio.run(asynchronous())
except twofold.Error as error:
    print(error, file=sys.stderr)
    sys.exit(4 if isinstance(error, twofold.Refused) else 2 if error.code == "usage" else 1)
except KeyboardInterrupt:
    sys.exit(130)
