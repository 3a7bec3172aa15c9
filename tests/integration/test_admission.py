"""A node that should be admitted is not refused because of late packets or another path's answer."""
import lib
import mesh

PATIENT = ("--connect-timeout", "1h")


def test_packets_sent_before_a_crash_are_no_key_conflict(world):
    hub = world.relay("--accept", "any", allow=())
    link = world.forwarder(hub)
    config = (f'[peer "depot"]\nkey = {hub.node}\nuri = {hub.uri}?datagram=127.0.0.1:{link.port}\njoin = yes\n'
              '[bridge "up"]\npeer = depot\npush = c c\n')
    car = mesh.Node(world, "car", "--accept", "any", config=config)
    sub = world.sub(hub.uri, "c")
    pub = world.pub(car.uri.split("?")[0], "c", "--count", "100000", "--size", "20", "--rate", "50")
    car.program.err.wait_for("route=datagram verdict=up")
    sub.out.wait_lines(1)
    link.command("udp-delay 2000 up")
    sub.out.wait_lines(sub.out.lines + 75)
    pub.kill()
    car.program.kill()
    car.start()
    car.program.err.wait_for("event=session_started")
    assert not hub.events("key_conflict") and "key_in_use" not in car.program.err.text()


def local_member(world):
    """A member that admits only loopback, its relay, and its URI with a forwarder on the direct path."""
    hub = world.relay("--accept", "any", allow=())
    car = mesh.Node(world, "car", "--accept", "local", "--join", hub.uri)
    hub.err.wait_for("event=session_started")
    car.address = car.listen
    link = world.forwarder(car)
    return car, link, car.uri.replace(car.listen, f"127.0.0.1:{link.port}")


def test_refusal_of_a_circuit_waits_for_the_direct_connection(world):
    _, link, uri = local_member(world)
    link.command("stream stall")
    pub = world.pub(uri, "c", "hello", "-v", *PATIENT)
    pub.err.wait_match("event=dial_failed .*refused=true")
    link.command("stream flow")
    pub.ends(lib.OK)


def test_refusal_is_final_once_the_other_paths_have_failed(world):
    _, link, uri = local_member(world)
    link.close()
    assert "refused by member" in world.pub(uri, "c", "hello", *PATIENT).ends(lib.REFUSED)[1]


def test_direct_refusal_is_final_while_the_relay_is_down(world):
    hub = mesh.relay(world, "hub")
    desk = mesh.member(world, "desk", [hub], listen="127.0.0.1:0")
    hub.program.kill()
    assert "refused by member" in world.pub(desk.uri, "c", "hello", *PATIENT, key="stranger").ends(lib.REFUSED)[1]


lib.main(globals())
