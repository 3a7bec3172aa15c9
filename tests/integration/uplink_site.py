"""A client with several uplinks, a relay and name servers, in network namespaces. Needs root."""
import functools
import os
import subprocess
import sys

import field
import lib

RELAY, DNS, SECOND_DNS = "10.99.0.1", "10.99.0.53", "10.99.0.54"


class Site:
    """The client runs in namespace a; the relay and the name servers run in b."""

    def __init__(self, world, lab):
        self.world, self.lab, self.paths = world, lab, lab.paths
        world.write("resolv.conf", f"nameserver {DNS}\nnameserver {SECOND_DNS}\n")
        self.relay = self.start_relay()

    def start(self, end, *command, **more):
        self.world.programs.append(lib.Program(self.lab.command(end, command), env=self.world.env, **more))
        return self.world.programs[-1]

    def start_relay(self, data="relay", listen=f"{RELAY}:7420", settings=""):
        config = self.world.write("relay.conf", "[store]\nkind = memory\n" + settings)
        command = [lib.TWOFOLD, "relay", "-c", config, "--accept", "any", "--print-uri", "--listen", listen,
                   "--data", self.world.path(data)]
        self.world.programs.append(lib.Relay(self.lab.command("b", command), self.world.env))
        return self.world.programs[-1]

    def restart_relay(self, **more):
        self.relay.kill()
        self.relay = self.start_relay(**more)

    def only(self, working):
        for number, path in enumerate(self.paths):
            path.set(f"hole {int(number != working)}")

    def rename(self, number, name):
        self.lab.ip("a", "link", "set", f"pa{number}", "down")
        self.lab.ip("a", "link", "set", f"pa{number}", "name", name, "up")
        self.lab.ip("a", "route", "add", "default", "dev", name, "metric", str(number + 1))

    def intercept(self, number, rule, kind="filter"):
        self.lab.nft("b", f"add table ip t; add chain ip t in_{kind} {{ type {kind} hook prerouting priority 0; }}\n"
                          f"add rule ip t in_{kind} iifname pb{number} {rule}")

    def portal(self, port=7420):
        """A TLS server that is not a twofold node."""
        pem = self.world.path("portal.pem")
        field.run("openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=portal", "-keyout", pem,
                  "-out", pem)
        server = self.start("b", "openssl", "s_server", "-www", "-cert", pem, "-accept", f"{RELAY}:{port}")
        server.out.wait_for("ACCEPT")
        return server

    def name_server(self, listen=DNS, answer=RELAY, mode="plain"):
        script = os.path.join(os.path.dirname(os.path.abspath(__file__)), "name_server.py")
        server = self.start("b", sys.executable, script, listen, answer, mode)
        server.out.wait_for("ready")
        return server

    def client(self, command, options, *arguments, host=RELAY, timeout="1h", **more):
        uri = f"twofold://{self.relay.node}@{host}:7420?{options}".rstrip("?")
        private = ["sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', self.world.path("resolv.conf")]
        return self.start("a", *private, lib.TWOFOLD, command, "-i", self.world.key("pub"), uri,
                          "--connect-timeout", timeout, *arguments, **more)

    def publisher(self, options, *arguments, **more):
        pub = self.client("pub", options, "c", "--json", "--stats", "-v", *arguments, stdin=subprocess.PIPE, **more)
        send(pub)
        return pub


def send(pub, size=1):
    """Sends one message and waits for its ack."""
    acks = pub.out.lines
    pub.process.stdin.write(b"x" * size + b"\n")
    pub.process.stdin.flush()
    pub.out.wait_lines(acks + 1)


def on_site(test, paths=2):
    @functools.wraps(test)
    def run(world):
        try:
            with field.Uplinks((RELAY, DNS, SECOND_DNS), delay=5, paths=paths) as lab:
                test(Site(world, lab))
        except field.Unavailable as reason:
            raise lib.Skip(str(reason)) from reason
    return run
