"""The installed header, as its readers and as a binding see it."""
import os
import re
import select
import signal
import subprocess
import sys

import header
import lib

BUILD = os.environ["TF_BUILD"]
HEADER = BUILD + "/include/twofold.h"


def test_header_is_for_users(world):
    with open(HEADER, encoding="utf-8") as file:
        text = file.read()
    assert len(text.splitlines()) <= 800 and text[:text.index("tf_err tf_relay_connect")].count("\n") < 130
    comments = " ".join(re.findall(r"/\*.*?\*/", text, re.S))
    assert not re.findall(r"\b[A-Z]\d{1,2}\b(?<!C11)|PROTOCOL|\w+/\w+\.[ch]\b", comments)
    for compiler, language, *flags in (("cc", "c"), ("c++", "c++", "-std=c++11")):
        for name in ("twofold.h", "twofold_async.h"):
            source = world.write("user", f"#include <{name}>\nsize_t (*length)(const char *) = strlen;\n")
            subprocess.run([compiler, "-fsyntax-only", "-Wall", "-Wextra", "-Wpedantic", "-Werror", *flags,
                            f"-I{BUILD}/include", "-x", language, source], check=True)


def test_library_exports_only_what_its_two_headers_declare(_world):
    header.check_exports(BUILD + "/libtwofold.so", BUILD + "/include")


class Binding:
    """A node that is used through cffi, and waits only on the pipe of tf_node_notify."""

    def __init__(self, *options):
        import cffi
        self.ffi = cffi.FFI()
        self.ffi.cdef(subprocess.check_output(["cc", "-E", "-P", "-DTF_FFI", HEADER], text=True))
        self.c = self.ffi.dlopen(BUILD + "/libtwofold.so")
        out = self.ffi.new("tf_node **")
        self.call("tf_node_open", out, options)
        self.node, self.event = out[0], None

    def convert(self, value):
        if isinstance(value, tuple):
            return [self.ffi.new("char[]", word.encode()) for word in value] + [self.ffi.NULL]
        return value.encode() if isinstance(value, str) else value

    def call(self, name, *arguments):
        assert getattr(self.c, name)(*map(self.convert, arguments)) == 0, self.ffi.string(self.c.tf_error_text())

    def make(self, kind, name, *arguments):
        out = self.ffi.new(kind + "*")
        self.call(name, *arguments, out)
        return out[0]

    def text(self, name, *arguments):
        return self.ffi.string(getattr(self.c, name)(*map(self.convert, arguments))).decode()

    def __getitem__(self, field):
        text = self.c.tf_event_text(self.event, field.encode())
        return self.ffi.string(text).decode() if text else self.c.tf_event_number(self.event, field.encode())

    def until(self, kind):
        while True:
            self.event = self.c.tf_node_pull(self.node)
            if not self.event:
                assert select.select([self.c.tf_node_notify(self.node)], [], [], lib.HANG)[0]
                self.c.tf_node_wait(self.node, 0)
            elif self["type"] == kind:
                return self


def call_with_nulls(api):
    """Every function of the parts for bindings takes only numbers and pointers, and survives NULL."""
    with open(HEADER, encoding="utf-8") as file:
        names = re.findall(r"^(?!typedef)[\w *]+\b(tf_\w+)\(", file.read().split("== 7")[0], re.M)
    assert len(names) > 50
    for name in names:
        function = getattr(api.c, name)
        kind = api.ffi.typeof(function)
        assert all(part.kind != "struct" for part in (*kind.args, kind.result)), name
        result = function(*(api.ffi.NULL if part.kind in ("pointer", "function") else 0 for part in kind.args))
        assert kind.result.cname != "tf_err" or name == "tf_relay_close" or result == api.c.TF_ERR_USAGE, name


def wait_for_signals(api):
    """A node without peers has nothing else to wake it."""
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
    lib.until(lambda: api.c.tf_node_wait(api.node, api.c.TF_FOREVER) == api.c.TF_ERR_AGAIN)
    assert api.text("tf_error_code") == "interrupted"
    for _ in range(10):
        api.c.tf_node_run(api.node, 2 ** 64 - 1)
    signal.setitimer(signal.ITIMER_REAL, 0)


def use_binding(uri, key, node_id):
    api = Binding("identity", key, "keepalive", "5s", "peers", "4")
    call_with_nulls(api)
    wait_for_signals(api)
    assert api.text("tf_node_text", api.node, "id") == node_id
    api.call("tf_node_set", api.node, "instances", "2")
    assert api.c.tf_node_set(api.node, b"channels", b"2") and "tf_node_open" in api.text("tf_error_text")
    peer = api.make("tf_peer *", "tf_node_add_peer", api.node, uri, ())
    sub = api.make("tf_sub *", "tf_peer_follow", peer, "car/*", ("durable", "reader"), 7)
    channel = api.make("tf_remote *", "tf_peer_channel", peer, "car/1", ("priority", "high"))
    api.call("tf_remote_publish", channel, b"a\0b", 3, ("ttl", "1h"), 8)
    size = api.ffi.new("size_t *")
    body = api.c.tf_event_bytes(api.until("activity").event, b"body", size)
    assert api.ffi.buffer(body, size[0])[:] == b"a\0b"
    assert (api["cookie"], api["channel"], api["sender"]) == (7, "car/1", node_id)
    assert 3000000 < api["expires_ms"] - api["timestamp_ms"] <= 3600000
    api.call("tf_sub_confirm_name", sub, "car/1", api["seq"])
    assert api.until("confirmed")["seq"] == 1

    served = api.make("tf_local ", "tf_object_new", api.node)
    api.call("tf_object_publish", peer, "clock", served)
    api.until("published").call("tf_object_lookup", peer, "clock", 9)
    found = api.until("found")["object"]
    promise = api.make("tf_local ", "tf_object_call", api.node, found, "now", b"utc", 3)
    assert (api.until("called")["object"], api["method"], api["data"]) == (served, "now", "utc")
    api.call("tf_promise_reject", api.node, api["promise"], "stopped", "the clock has stopped")
    assert (api.until("settled")["promise"], api["rejected"], api["code"]) == (promise, 1, "stopped")

    assert api.c.tf_peer_number(peer, b"connected") == 1 and api.c.tf_peer_number(peer, b"routes") == 2
    assert [api.text("tf_route_text", peer, route, "kind") for route in (0, 1)] == ["stream", "datagram"]
    assert api.text("tf_route_text", peer, 0, "state") in ("up", "stalled")
    assert uri.endswith(api.text("tf_route_text", peer, 0, "remote"))
    api.c.tf_node_free(api.node)


def test_cffi_binding_needs_no_layout(world):
    env = dict(world.env, ASAN_OPTIONS="detect_leaks=0")
    needed = subprocess.check_output(["ldd", BUILD + "/libtwofold.so"], text=True)
    env["LD_PRELOAD"] = " ".join(re.findall(r"libasan\S* => (\S+)", needed))
    program = lib.Program([sys.executable, os.path.abspath(__file__), "--binding", world.relay().uri, world.key("pub"),
                           world.id("pub")], env=env)
    world.programs.append(program)
    program.succeeds()


if sys.argv[1:2] == ["--binding"]:
    use_binding(*sys.argv[2:])
else:
    lib.main(globals())
