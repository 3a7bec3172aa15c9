"""A relay with the file modes and mounts of a container."""
import os
import subprocess

import lib


def test_relay_restarts_after_the_group_gets_access_to_its_volume(world: lib.World) -> None:
    relay = world.relay()
    world.pub(relay.uri, "news", "before").succeeds()
    relay.kill()
    subprocess.run(["chmod", "-R", "g+rwX", world.path("relay")], check=True)  # as Kubernetes does for fsGroup
    subprocess.run(["find", world.path("relay"), "-type", "d", "-exec", "chmod", "g+s", "{}", "+"], check=True)
    again = world.relay()
    assert again.node == relay.node
    assert world.sub(again.uri, "news", "--from", "first", "-n", "1").succeeds() == b"before\n"


def test_key_that_all_can_read_is_accepted_only_on_a_read_only_mount(world: lib.World) -> None:
    secrets = world.path("secrets")
    mounted = ["unshare", "-rm", "sh", "-c", 'mount --bind -o ro "$0" "$0" && exec "$@"', secrets]
    os.mkdir(secrets)
    if subprocess.run([*mounted, "true"], capture_output=True).returncode != 0:
        raise lib.Skip("cannot mount in a user namespace")
    node = world.id("depot")
    os.rename(world.key("depot"), secrets + "/key")
    os.chmod(secrets + "/key", 0o644)
    arguments = ["relay", "-c", world.write("relay.conf", f"[node]\nkey = {secrets}/key\n"),
                 "--data", world.path("data"), "--listen", "127.0.0.1:0", "--print-uri"]
    assert "accessible to other users" in world.twofold(*arguments).ends(lib.NEGATIVE)[1]
    relay = lib.Relay([*mounted, lib.TWOFOLD, *arguments], world.env)
    world.programs.append(relay)
    assert relay.node == node


lib.main(globals())
