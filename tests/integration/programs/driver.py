"""Drives Python's blocking client, or with the argument `aio` its other one, for language_packages.py."""
import asyncio
import copy
import inspect
import pickle
import sys
from concurrent.futures import ThreadPoolExecutor

import twofold

IS_AIO = sys.argv[1:] == ["aio"]


async def settled(result):
    return await result if inspect.isawaitable(result) else result


def body(word):
    return bytes.fromhex(word[1:]) if word.startswith("x") else bytes(int(word))


def option(word):
    name, value = word.split("=")
    if name in ("timeout", "ttl"):
        return name.replace("ttl", "expires"), int(value) / 1000
    return name, {"no": False, "yes": True}.get(value, value)


def show_gap(gap):
    print("gap", gap.channel, gap.code, *((gap.seqs.start, len(gap.seqs)) if gap.seqs else (0, 0)), flush=True)


class Commands:
    def __init__(self):
        self.taken = []

    async def connect(self, uri, *_, **options):
        self.relay = await settled((twofold.aio if IS_AIO else twofold).connect(uri, **options))

    async def publish(self, channel, data, **options):
        return await settled(self.relay.publish(channel, body(data), **options))

    async def abandon(self, channel, data, **options):
        await settled(self.relay.publish(channel, body(data), wait=False, **options))

    async def flood(self, channel, count, data, window=None):
        def publish(_):
            return self.relay.publish(channel, body(data))

        async def work(numbers):
            for number in numbers:
                await settled(publish(number))

        if window:
            numbers = iter(range(int(count)))
            await asyncio.gather(*(work(numbers) for _ in range(int(window))))
        elif IS_AIO:
            await asyncio.gather(*map(publish, range(int(count))))
        else:
            with ThreadPoolExecutor(int(count)) as pool:
                list(pool.map(publish, range(int(count))))

    async def stream(self, channel, count, data, **options):
        started = [self.relay.publish(channel, body(data), id=f"n{number}", **options) for number in range(int(count))]
        outcomes = asyncio.gather(*map(settled, started))
        await asyncio.sleep(0)  # lets each of them start
        print("queued", len(started) - 1, flush=True)
        await outcomes

    async def subscribe(self, name, **options):
        self.sub = await settled(self.relay.subscribe(name, on_gap=show_gap, **options))

    async def next(self, **options):
        self.taken.append(await settled(self.sub.next(**options)))
        return self.taken[-1].channel, self.taken[-1].seq

    async def expiry(self):
        expires = pickle.loads(pickle.dumps(copy.copy(self.taken[-1]))).expires
        return [round(expires.timestamp() * 1000) if expires else 0]

    async def done(self, index):
        self.taken[int(index)].done()

    async def drain(self, count):
        for _ in range(int(count)):
            (await settled(self.sub.next())).done()

    async def unsubscribe(self, **options):
        await settled(self.sub.close(**options))

    def handle(self, method, data):
        if method == "refuse":
            raise twofold.Refused("sold_out", "no tea")
        if method == "crash":
            raise RuntimeError("a bug")
        if method == "delegate":
            return self.relay.call("desk/absent", "echo")
        return bytes(2 << 20) if method == "swell" else data

    async def serve(self, name):
        self.server = await settled(self.relay.serve(name, self.handle))

    async def withdraw(self):
        await settled(self.server.close())

    async def call(self, name, method, data, **options):
        return ["x" + (await settled(self.relay.call(name, method, body(data), **options))).hex()]

    async def flush(self):
        await settled(self.relay.flush())

    async def close(self, **options):
        await settled(self.relay.close(**options))


async def main():
    commands = Commands()
    while line := await asyncio.to_thread(sys.stdin.readline):  # handlers run meanwhile
        tag, verb, *words = line.split()
        arguments = [word for word in words if "=" not in word]
        options = dict(option(word) for word in words if "=" in word)
        try:
            reply = await getattr(commands, verb)(*arguments, **options) or ()
        except twofold.Error as error:
            reply = "error", error.code, str(error.sent).lower(), error.message
        print(tag, *reply, flush=True)


asyncio.run(main())
