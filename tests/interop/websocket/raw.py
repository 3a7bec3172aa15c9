"""A minimal WebSocket client for input that real clients cannot produce. It connects only to loopback."""
import json
import socket

NATIVE = "/socket/converger/v1"
PHOENIX = "/socket/converger/websocket?vsn=2.0.0"


def request(path=NATIVE, **changes):
    """An upgrade request. Keywords are header names with _ for -; None removes a header."""
    headers = {"Host": "localhost", "Connection": "keep-alive, Upgrade", "Upgrade": "WebSocket",
               "Sec_WebSocket_Version": 13, "Sec_WebSocket_Key": "A" * 22 + "==", **changes}
    lines = "".join(f"{name.replace('_', '-')}: {value}\r\n" for name, value in headers.items() if value is not None)
    return f"GET {path} HTTP/1.1\r\n{lines}\r\n".encode()


def frame(payload, first=0x81):
    data = payload if isinstance(payload, bytes) else json.dumps(payload).encode()
    if len(data) < 126:
        length = bytes([0x80 | len(data)])
    elif len(data) < 65536:
        length = b"\xfe" + len(data).to_bytes(2, "big")
    else:
        length = b"\xff" + len(data).to_bytes(8, "big")
    return bytes([first]) + length + bytes(4) + data


class Raw:
    def __init__(self, port, head=request()):
        """port: on loopback, or a connected socket."""
        self.socket = port
        if isinstance(port, int):
            self.socket = socket.create_connection(("127.0.0.1", port))
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.socket.sendall(head)

    def status(self):
        status = int(self.input.readline().split()[1])
        while self.input.readline().strip():
            pass
        return status

    def upgraded(self):
        assert self.status() == 101
        return self

    def hello(self, channel="c", **fields):
        answer = self.upgraded().send({"type": "hello", "conversationId": channel, **fields}).json()
        assert answer["type"] == "welcome", answer
        self.welcome = answer["data"]
        return self

    def join(self, channel="c", **params):
        answer = self.upgraded().send(["1", "1", "converger:conversation:" + channel, "phx_join", params]).json()
        assert answer[4]["status"] == "ok", answer
        return self

    def settle(self):
        """Asserts that a native connection is open and has nothing else to read."""
        assert self.send({"type": "ping"}).json()["type"] == "heartbeat"

    def send(self, *payloads):
        self.socket.sendall(b"".join(map(frame, payloads)))
        return self

    def frame(self):
        first, length = self.input.read(2)
        if length >= 126:
            length = int.from_bytes(self.input.read(2 if length == 126 else 8), "big")
        return first, self.input.read(length)

    def json(self):
        first, data = self.frame()
        assert first == 0x81, data
        return json.loads(data)

    def close_code(self):
        """Skips to the close frame, which must be followed by a clean end of the stream."""
        while (last := self.frame())[0] != 0x88:
            pass
        assert self.input.read() == b""
        return int.from_bytes(last[1][:2], "big")
