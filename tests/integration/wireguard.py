"""The WireGuard setup of the manual, on a mesh_site.Internet. The laptop is its namespace a."""
import shlex

import field
import lib
import manual

SERVICE = manual.block('[service "vpn"]')
SERVER = "10.44.0.1"
LOCAL_PORT = "127.0.0.1:51821"


def start(net, server="b", endpoint=LOCAL_PORT, allowed="0.0.0.0/0", port=51820):
    """Private namespaces hold the control socket of wireguard-go, and end that daemon with the test."""
    field.tool("wireguard-go")
    values = {LOCAL_PORT: endpoint, "0.0.0.0/0": allowed, "= 51820": f"= {port}"}
    for name in ("GATEWAY", "LAPTOP"):
        values[name + "_PRIVATE_KEY"] = private = field.run(field.tool("wg"), "genkey").strip()
        values[name + "_PUBLIC_KEY"] = field.run("wg", "pubkey", text=private).strip()
    script = 'mount -t tmpfs none /run && cp "$0" /run/wg0.conf && wg-quick up /run/wg0.conf && echo ready && sleep inf'
    for end, text in ((server, manual.block("ListenPort")), ("a", manual.block("Endpoint"))):
        for name, value in values.items():
            text = text.replace(name, value)
        program = net.start(end, "env", "PATH=" + field.PATH, "unshare", "--mount", "--pid", "--kill-child",
                            "sh", "-c", script, net.world.write(f"wg-{end}.conf", text))
        program.out.wait_for("ready")


def forward(net, uri, uplinks):
    """uplinks: the value of that option, or None to leave it out."""
    words = shlex.split(manual.block("laptop.key"), comments=True)
    option = f"{'&' if '?' in uri else '?'}uplinks={uplinks}" if uplinks else ""
    values = {"twofold": lib.TWOFOLD, "laptop.key": net.world.key("pub"), "GATEWAY?uplinks=wlan0,wwan0": uri + option}
    program = net.start("a", *(values.get(word, word) for word in words), "-v", "--connect-timeout", "1h")
    program.out.wait_for(LOCAL_PORT)
    return program
