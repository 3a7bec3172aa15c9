"""Host names, in the cases where versions of c-ares differ. Set LD_LIBRARY_PATH to test another version.

All but the first test need root.
"""
import lib
from ethernet_site import ip, on_ethernet
from lib import OK
from uplink_site import DNS, RELAY, SECOND_DNS


def publish(site, *servers, options=""):
    site.world.write("resolv.conf", "".join(f"nameserver {server}\n" for server in servers))
    site.client("pub", options, "c", "x", host="relay.test", timeout="40s").ends(OK)


def test_localhost_resolves(world):
    world.env.pop("CARES_HOSTS", None)
    relay = world.relay()
    world.pub(relay.uri.replace("127.0.0.1", "localhost"), "c", "x", "--connect-timeout", "40s").succeeds()


@on_ethernet
def test_hosts_file_takes_precedence_over_dns(site):
    site.world.env.pop("CARES_HOSTS", None)
    site.name_server(answer=SECOND_DNS)
    hosts = site.world.write("hosts", f"{RELAY} depot.test\n")
    private = 'mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/resolv.conf && shift && exec "$@"'
    site.start("a", "sh", "-c", private, hosts, site.world.path("resolv.conf"), lib.TWOFOLD, "pub",
               "-i", site.world.key("pub"), f"twofold://{site.relay.node}@depot.test:7420", "c", "x",
               "--connect-timeout", "40s").ends(OK)


@on_ethernet
def test_link_local_server_is_asked_on_its_own_link(site):
    ip(site, "b", "addr add fe80::1/64 dev pb1 nodad")
    site.name_server(listen="fe80::1%pb1")
    for options in ("", "uplinks=wlan0,wwan0"):
        publish(site, "fe80::1%wwan0", options=options)


@on_ethernet
def test_server_that_drops_edns_and_has_no_tcp(site):
    site.name_server(mode="drop-edns")
    publish(site, DNS)


@on_ethernet
def test_answer_that_arrives_after_two_retries_is_accepted(site):
    site.name_server(mode="late")
    publish(site, DNS)


@on_ethernet
def test_unusable_servers_give_way_to_the_next(site):
    site.name_server(mode="refuse")
    site.name_server(listen=SECOND_DNS)
    publish(site, "fe80::1%absent0", "nonsense", RELAY, DNS, SECOND_DNS + " # the only one that answers")


lib.main(globals())
