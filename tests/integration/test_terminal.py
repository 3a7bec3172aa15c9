"""Progress lines and shell completion, on a pseudo-terminal."""
import os
import re
import shlex
import shutil
import signal
import subprocess

import lib
import machine

ERASE = "\r\x1b[K"
COMPLETIONS = {  # typed before Tab: the resulting arguments
    "doc": "doctor", "help comp": "help completion", "store rep": "store repair", "completion z": "completion zsh",
    "store --json ch": "store --json check", "channel ls tri": "channel ls tri", "pub --spool-s": "pub --spool-size",
    "doctor x --routes d": "doctor x --routes datagram", "relay --accept=p": "relay --accept=pinned",
    "check -c two": "check -c two words.conf", "backup --data fol": "backup --data folder",
    "restore fol": "restore folder", "pub --meta two": "pub --meta two",
    "pub ho": "pub home", "channel ls ho": "channel ls home", "serve ho": "serve home", "pub home ho": "pub home ho",
    "relay --join ho": "relay --join home",
}


def on_terminal(world, command, columns=80):
    env = {**world.env, "TERM": "xterm", "SHELL": "/bin/sh",
           "PATH": os.path.dirname(lib.TWOFOLD) + os.pathsep + world.env["PATH"]}
    world.programs.append(lib.Program(["script", "-qfec", f"stty cols {columns} rows 24; exec {command}", "/dev/null"],
                                      stdin=subprocess.PIPE, env=env, cwd=world.folder))
    return world.programs[-1]


def screen(program, status=lib.OK):
    """The lines that remain after the program has ended."""
    return [line.split(ERASE)[-1] for line in program.ends(status)[0].decode().split("\r\n")]


def press(program, keys):
    program.process.stdin.write(keys.encode())
    program.process.stdin.flush()


def test_store_commands_show_progress_and_erase_it(world):
    relay = world.relay()
    world.pub(relay.uri, "c", "--count", "100").succeeds()
    machine.stop(relay)
    check = "twofold store check --data new"
    for command, activity in (("twofold backup --data relay copy", "backing up"),
                              ("twofold restore --data new copy", "restoring"), (check, "checking")):
        program = on_terminal(world, command)
        result, rest = screen(program)
        assert re.match(r"\w+: 100 messages", result) and rest == "", program.out.text()
        assert re.search(activity + r": \d+:\d\d", program.out.text()), program.out.text()
        assert ("MB read" in program.out.text()) == os.path.exists("/proc/self/io")
    assert screen(on_terminal(world, "twofold restore --data new copy"), lib.NEGATIVE)[0].startswith("twofold restore:")
    assert f"{ERASE}check{ERASE}" in on_terminal(world, check, columns=6).succeeds().decode()
    assert b"checking" not in on_terminal(world, "env TERM=dumb " + check).succeeds()
    assert b"checking" not in world.twofold(*shlex.split(check)[1:]).succeeds()


def test_spool_progress_stays_below_diagnostics(world):
    relay = world.relay()
    relay.signal(signal.SIGSTOP)
    os.mkfifo(world.path("input"))
    pub = on_terminal(world, f"twofold pub -i {world.key('pub')} {relay.uri} c --spool spool < input")
    with open(world.path("input"), "wb", buffering=0) as lines:
        lines.write(b"x\n" * 50)
        pub.out.wait_for("spool: 0 acknowledged, 50 waiting (0%)")
        pub.out.wait_for("twofold pub: waiting:")
        relay.signal(signal.SIGCONT)
        pub.out.wait_for("spool: 50 acknowledged, 0 waiting (100%)")
    *notices, last = screen(pub)
    assert last == "" and all(line.startswith("twofold pub: waiting:") for line in notices), pub.out.text()


def test_mixed_channels_are_named_on_a_terminal(world):
    relay = world.relay()
    world.pub(relay.uri, "a", "one").succeeds()
    client = f"-i {world.key('pub')} {relay.uri} --from first -n 1"
    for arguments, line in ((f"cat {client} '*'", "a\tone"), (f"sub {client} a b", "a\tone"),
                            (f"sub {client} '*'", "one")):
        assert screen(on_terminal(world, "twofold " + arguments))[-2] == line


def check_shell(world, command, setup):
    """Presses Tab in a real shell, where `twofold` is then a script that prints its arguments."""
    name = command.split()[0]
    if not shutil.which(name) or (lib.QUICK and name != "bash"):
        raise lib.Skip(f"needs {name}; tests/run all runs it")
    world.write("_twofold", world.twofold("completion", name).succeeds())
    world.write("two words.conf", "")
    os.makedirs(world.path(".local/share/fish/generated_completions"))  # or fish indexes all man pages
    os.mkdir(world.path("folder"))
    script = '#!/bin/sh\nif [ "$*" = "remote ls" ]; then echo "home twofold://"; else echo "<<$*>>"; fi\n'
    os.chmod(world.write("folder/twofold", script), 0o755)
    shell = on_terminal(world, f'env PATH="$PWD/folder:$PATH" {command}')
    press(shell, setup + "\n")
    for count, (typed, expected) in enumerate(COMPLETIONS.items(), 1):
        press(shell, f"twofold {typed}\t\n")
        shell.out.wait_for(">>", count)
        assert re.findall("<<(.*?)/?>>", shell.out.text())[-1] == expected, shell.out.tail()
    press(shell, "exit\n")
    shell.wait()


def test_bash_completion(world):
    check_shell(world, "bash --norc", "source ./_twofold")


def test_zsh_completion(world):
    check_shell(world, "zsh -f", "autoload compinit; compinit -D -u; source ./_twofold")


def test_zsh_completion_from_its_function_path(world):
    check_shell(world, "zsh -f", "fpath+=$PWD; autoload compinit; compinit -D -u")


def test_fish_completion(world):
    check_shell(world, "fish", "source ./_twofold")


def test_every_option_in_the_help_is_completed(world):
    script = world.twofold("completion", "bash").succeeds().decode()
    commands = re.findall(r"(?m)^  ([a-z]+) ", world.twofold("help").succeeds().decode())
    assert "completion" in commands
    for command in commands:
        options = re.findall(r"(?m)^  (?:-\w, )?(-\S+)", world.twofold("help", command).succeeds().decode())
        request = f"COMP_WORDS=(twofold {command} -) COMP_CWORD=2; _twofold twofold - {command}; echo ${{COMPREPLY[*]}}"
        assert lib.Program(["bash", "-c", script + request]).succeeds().decode().split() == [*options, "--help"]
    lib.check_rows(world, [(["completion", *rest], lib.USAGE, "bash, zsh or fish") for rest in ([], ["csh"])])


if __name__ == "__main__":
    lib.main(globals())
