"""Real ssh, curl and iperf3 through `twofold forward` while each of two uplinks is cut in turn. Needs root."""
import functools
import getpass
import json
import os
import random
import re
import subprocess
import sys

import field
import lib
import mesh

PORT = "5201"
ADDRESS = f"127.0.0.1:{PORT}"
DATA = random.Random(1).randbytes(1 << 18)
# Answers one request with its standard input.
WEB_SERVER = f"""
import http.server, os
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        while data := os.read(0, 65536):
            self.wfile.write(data)
server = http.server.HTTPServer(("127.0.0.1", {PORT}), Handler)
print("listening", flush=True)
server.handle_request()
"""


class Tunnel:
    """Forwards ADDRESS in namespace a to ADDRESS in namespace b."""

    def __init__(self, world, lab):
        self.world, self.lab, self.forwards = world, lab, []
        self.relay = mesh.Node(world, "a", "--allow", world.id("pub"), "--service", f"udp=udp:{ADDRESS}", "--service",
                               f"tcp=tcp:{ADDRESS}", listen="10.99.0.1:7420", run=functools.partial(lab.command, "b"))
        self.forward("tcp")

    def start(self, end, *command, **more):
        self.world.programs.append(lib.Program(self.lab.command(end, command), env=self.world.env, **more))
        return self.world.programs[-1]

    def forward(self, service):
        self.forwards.append(self.start("a", lib.TWOFOLD, "forward", "-v", "-i", self.world.key("pub"),
                                        self.relay.uri + "?uplinks=pa0,pa1", service, "--listen", ADDRESS))
        self.forwards[-1].out.wait_lines(1)

    def wait_for_routes(self, number, verdict):
        log = self.forwards[-1].err

        def reached():
            latest = re.findall(rf"route=(\w+) verdict=(\w+) .*interface=pa{number}", log.data.decode())
            return dict(latest) == {"stream": verdict, "datagram": verdict}
        log.wait(reached, f"pa{number} {verdict}")

    def transfer_with_cuts(self, source, sink):
        """Each cut hits data in flight, and a further part must arrive while it lasts."""
        with source.process.stdin as stdin:
            for number, path in enumerate(self.lab.paths, 1):
                stdin.write(DATA)
                path.set("hole 1")
                stdin.write(DATA)
                stdin.flush()
                sink.out.wait(lambda: len(sink.out.data) >= 2 * number * len(DATA), f"part {number}")
                path.set("hole 0")
        assert sink.ends(lib.OK)[0] == DATA * 4


def with_tunnel(test):
    @functools.wraps(test)
    def run(world):
        try:
            with field.Uplinks(["10.99.0.1"], delay=5) as lab:
                test(Tunnel(world, lab))
        except field.Unavailable as reason:
            raise lib.Skip(str(reason)) from reason
    return run


@with_tunnel
def test_n12_curl_survives_each_uplink_cut(tunnel):
    server = tunnel.start("b", sys.executable, "-c", WEB_SERVER, stdin=subprocess.PIPE)
    server.out.wait_for("listening")
    tunnel.transfer_with_cuts(server, tunnel.start("a", field.tool("curl"), "-sSN", "--noproxy", "*", ADDRESS))


@with_tunnel
def test_n12_ssh_survives_each_uplink_cut(tunnel):
    key = tunnel.world.path("ssh")
    field.run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
    config = tunnel.world.write("sshd.conf", f"ListenAddress {ADDRESS}\nHostKey {key}\nPidFile none\n"
                                             f"AuthorizedKeysFile {key}.pub\nStrictModes no\n")
    os.makedirs("/run/sshd", 0o755, exist_ok=True)  # sshd's empty chroot
    tunnel.start("b", field.tool("sshd"), "-D", "-e", "-f", config).err.wait_for("listening")
    ssh = tunnel.start("a", field.tool("ssh"), "-F", "none", "-i", key, "-p", PORT, "-oBatchMode=yes",
                       "-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", f"{getpass.getuser()}@127.0.0.1",
                       "cat", stdin=subprocess.PIPE)
    tunnel.transfer_with_cuts(ssh, ssh)


@lib.timed
@with_tunnel
def test_n13_iperf3_survives_each_uplink_cut(tunnel):
    iperf3 = [field.tool("iperf3"), "--forceflush"]
    server = tunnel.start("b", *iperf3, "-s", "-B", "127.0.0.1")
    tunnel.forward("udp")
    for number, path in enumerate(tunnel.lab.paths):
        server.out.wait_for("listening", number + 1)
        tunnel.wait_for_routes(1 - number, "up")
        client = tunnel.start("a", *iperf3, "-c", "127.0.0.1", "-u", "-b", "1M", "-l", "1500", "-t", "3", "--bidir",
                              "--json")
        server.out.wait_for(" connected to ", 2 * (number + 1))
        path.set("hole 1")
        for stream in json.loads(client.ends(lib.OK)[0])["end"]["streams"]:
            assert stream["udp"]["packets"] > stream["udp"]["lost_packets"], stream
            lib.check_unless_paused(stream["udp"]["lost_packets"] == 0, 1, stream)  # datagrams expire after 1 s
        tunnel.wait_for_routes(number, "down")
        path.set("hole 0")


lib.main(globals())
