"""Spools as release 0.5 added them, which `pub`, C and Python can all open. `fill` leaves them behind, and `resume`
checks and uses them. tests/compat/record.py archives the state between the two, so `resume` must keep accepting what a
release has filled."""
import blocking
import lib
import machine
import python_package
import release_fleet
import release_spools
from releases import run

FILES = "shared-relay shared-mixed shared-many shared-local shared-unmetered".split()
PORT = 17427  # a spool for `local` belongs to its port
LOCAL = f"local:{PORT}"
METERS = [f"meter/{number}" for number in range(70)]  # a library keeps at most 64 channels open
CONFIG = "[node]\naccept = local\n" + release_fleet.EMBEDDED


class SharedSpools:
    """`python_env` and `binary` select another release's package, library and `pub`."""

    def __init__(self, world: lib.World, python_env: dict[str, str] | None = None, binary: str = lib.TWOFOLD) -> None:
        release_fleet.require_free(PORT)
        self.world, self.python_env, self.binary = world, python_env, binary
        self.is_online = False

    def start(self) -> None:
        self.relay = self.world.relay("-c", self.world.write("shared.conf", CONFIG), allow=(), data="shared-relay",
                                      listen=f"127.0.0.1:{PORT}")
        self.is_online = True

    def pub(self, uri: str, spool: str, *arguments: str) -> lib.Program:
        return run(self.world, self.binary, "pub", "-i", self.world.key("pub"), uri, *arguments, "--spool", spool)

    def write_in_shell(self, uri: str, spool: str, channels: list[str], body: str) -> None:
        for channel in channels:
            if self.is_online:
                self.pub(uri, spool, channel, body).ends(lib.OK)
            else:
                self.pub(uri, spool, channel, body, "--connect-timeout", "1s").ends(lib.UNREACHABLE)

    def write_in_c(self, uri: str, spool: str, channels: list[str], body: str, *options: str) -> None:
        client = blocking.connect(self.world, uri, "spool", spool)
        for channel in channels:
            client.do("publish", channel, body, *options)
        if self.is_online:
            client.do("flush")
            client.finish()
        else:
            client.kill()

    def write_in_python(self, uri: str, spool: str, channels: list[str], body: str) -> None:
        words = [word for channel in channels for word in (channel, body)]
        python_package.start(self.world, "-c", release_spools.PYTHON, self.world.key("pub"), uri, spool,
                             "flushed" if self.is_online else "killed", *words, env=self.python_env).ends(lib.OK)

    def fill(self) -> None:
        """Only the first message of `mixed` is stored. The spool for `local` has never seen its relay's key."""
        self.start()
        uri = self.relay.uri
        self.write_in_shell(uri, "shared-mixed", ["mixed"], "acked")
        machine.stop(self.relay)
        self.is_online = False
        self.write_in_shell(uri, "shared-mixed", ["mixed"], "shell")
        self.write_in_c(uri, "shared-mixed", ["mixed", "other"], "c")
        self.write_in_python(uri, "shared-mixed", ["mixed", "other"], "python")
        self.write_in_shell(uri, "shared-mixed", ["other"], "shell")
        self.write_in_python(uri, "shared-many", METERS, "old")
        self.write_in_c(LOCAL, "shared-local", ["early"], "old")
        self.write_in_c(uri, "shared-unmetered", ["video"], "old", "metered", "no")

    def check_restrictions(self) -> None:
        """One spool goes to no other relay, and one takes no metered uplink."""
        other = f"twofold://{self.world.id('other')}@127.0.0.1:1"
        assert "--spool-move" in self.pub(other, "shared-local", "early").ends(lib.USAGE)[1]
        held = self.pub(self.relay.uri + "?uplinks=lo&metered=lo", "shared-unmetered", "video")
        held.err.wait_for("messages wait for an unmetered uplink")
        held.kill()

    def stored(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        cat = self.world.twofold("cat", "-i", self.world.key("pub"), self.relay.uri, "*", "-H")
        for row in cat.succeeds().decode().splitlines():
            channel, body = row.split("\t")
            found.setdefault(channel, []).append(body)
        return found

    def resume(self, program: str) -> None:
        """A library also sends the channels to which it adds nothing."""
        write = {"shell": self.write_in_shell, "c": self.write_in_c, "python": self.write_in_python}[program]
        meters = METERS if program == "shell" else METERS[-1:]
        self.start()
        self.check_restrictions()
        assert self.stored() == {"mixed": ["acked"]}
        write(self.relay.uri, "shared-mixed", ["mixed", "other"], "new")
        write(self.relay.uri, "shared-many", meters, "new")
        write(LOCAL, "shared-local", ["early"], "new")
        write(self.relay.uri, "shared-unmetered", ["video"], "new")
        found = self.stored()
        assert found == {"mixed": ["acked", "shell", "c", "python", "new"], "other": ["c", "python", "shell", "new"],
                         **dict.fromkeys(METERS, ["old"]),
                         **dict.fromkeys([*meters, "early", "video"], ["old", "new"])}, found
