"""The manual's depot and its operator, on the host."""
import json
from typing import Any

from debian_root import finish, start

import admin
import lib
import manual

Message = dict[str, Any]  # as `twofold cat --json` prints it


def messages_in(output: str) -> list[Message]:
    return [json.loads(line) for line in output.splitlines()]


class Depot:
    def __init__(self, world: lib.World) -> None:
        self.world = world
        config = manual.example("depot").replace("[listen]\n", "[listen]\naddress = [::]:7420\n")
        self.relay = world.twofold("relay", "-c", world.write("depot.conf", config), "--data", "depot", "--print-uri")
        self.relay.out.wait_lines(1)
        self.admin = admin.Admin(world, "depot")
        self.run("enroll", self.invite("alice", "--group", "ops", "--address", "127.0.0.1:7420"), "--as", "depot")
        finish(start(world, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", "ssh"))

    def run(self, *arguments: str) -> str:
        return str(self.world.twofold(*arguments).ends(lib.OK)[0].decode())

    def invite(self, *arguments: str) -> str:
        return self.run("invite", "--data", "depot", *arguments).strip()

    def received(self, channel: str, last: str) -> list[Message]:
        """All that the vehicle's channel up/`channel` has delivered, once a message begins with `last`."""
        reader = self.world.twofold("sub", "depot", f"cars/car7/{channel}", "--from", "first", "--wait-for-channel",
                                    "--json")
        reader.out.wait_match(f'"body":"{last}.*\n')
        reader.kill()
        return messages_in(reader.out.text())

    def bodies(self, channel: str, last: str) -> list[str]:
        return [message["body"] for message in self.received(channel, last)]

    def wait_row(self, name: str = "car7", **fields: object) -> None:
        lib.until(lambda: self.admin.status(f"?match={name}").get("fleet", {}).get("peers"),
                  lambda rows: rows and rows[0] == rows[0] | fields)

    def ssh(self, command: str) -> lib.Program:
        """Logs in to the vehicle through twofold."""
        options = ["StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "IdentityAgent=none",
                   "KexAlgorithms=curve25519-sha256",  # the default takes seconds on an emulated processor
                   'ProxyCommand=sh -c \'"$TWOFOLD" forward car7@depot ssh\'']
        login = lib.Program(["ssh", "-F", "none", "-i", "ssh", *("-o" + each for each in options), "pi@car7", command],
                            env=self.world.env, cwd=self.world.folder)
        self.world.programs.append(login)
        return login
