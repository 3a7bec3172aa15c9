"""Installs to a prefix and uses only the installed files: programs, header, libraries and examples."""
# needs all cores
# takes long
import glob
import json
import os
import re
import shlex
import shutil
import subprocess

import header
import lib

ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
STRICT = ["-Wall", "-Wextra", "-Wpedantic", "-Werror"]
CXX_PROGRAM = """#include <twofold.h>
#include <string>
int main()
{
    return tf_node_open(nullptr, nullptr) != TF_ERR_USAGE || std::string(tf_version()) != TF_VERSION;
}
"""
STATIC_PROJECT = """cmake_minimum_required(VERSION 4.4)
project(user LANGUAGES CXX)
find_package(twofold 0.1 REQUIRED)
add_executable(user user.cc)
target_link_libraries(user twofold::twofold_static)
"""


def start(world, *command, cwd=None, stdin=None):
    program = lib.Program(list(command), env=world.env, cwd=cwd or world.folder, stdin=stdin)
    world.programs.append(program)
    return program


def run(world, *command, **options):
    return start(world, *command, **options).ends(0)[0].decode()


def check_examples(world, folder):
    twofold, key = world.path("prefix/bin/twofold"), world.key("pub")
    relay = lib.Relay([twofold, "relay", "--data", folder + "/relay", "--listen", "127.0.0.1:0", "--print-uri",
                       "--allow", world.id("pub")], world.env)
    world.programs.append(relay)
    run(world, twofold, "pub", "-i", key, relay.uri, "news", "one")
    assert run(world, folder + "/pubsub", key, relay.uri, "news", "two") == '1 "one"\n2 "two"\n'
    assert run(world, twofold, "sub", "-i", key, relay.uri, "news", "--from", "first", "-n", "2") == "one\ntwo\n"
    assert "failed" in start(world, folder + "/pubsub", world.key("stranger"), relay.uri, "news", "x").ends(1)[1]
    assert run(world, folder + "/pipeline", key, relay.uri) == 'count "1"\ncount "2"\ncount "3"\n'

    command = [folder + "/embedded", world.key("node"), folder + "/store", "127.0.0.1:0", world.id("pub")]
    assert run(world, *command, stdin=b"a\nb").endswith('\n1 "a"\n2 "b"\n')
    node = start(world, *command, stdin=subprocess.PIPE)
    node.out.wait_lines(1)
    uri = node.out.text().strip()
    run(world, twofold, "pub", "-i", key, uri, "chat", "c")
    node.out.wait_for('3 "c"\n')
    assert run(world, twofold, "cat", "-i", key, uri, "chat") == "a\nb\nc\n"
    start(world, twofold, "pub", "-i", world.key("stranger"), uri, "chat", "d").ends(lib.REFUSED)
    node.err.wait_for("event=handshake_refused")  # from its log callback
    node.process.stdin.close()
    node.ends(0)


def check_prefix(world, flags):
    (library,) = glob.glob(world.path("prefix/**/libtwofold.so"), recursive=True)
    libdir, examples = os.path.dirname(library), world.path("prefix/share/doc/twofold/examples")
    world.env.update(PKG_CONFIG_PATH=libdir + "/pkgconfig", CMAKE_PREFIX_PATH=world.path("prefix"),
                     CFLAGS=" ".join(flags), CXXFLAGS=" ".join(flags + STRICT + ["-std=c++11"]))
    assert sorted(os.listdir(world.path("prefix/include"))) == ["twofold.h", "twofold_async.h"]
    header.check_exports(library, world.path("prefix/include"))

    run(world, "cmake", "-S", examples, "-B", "by-cmake")
    run(world, "cmake", "--build", "by-cmake")
    check_examples(world, world.path("by-cmake"))

    cc = ["cc", "-std=c11", *STRICT, *flags]
    shared = shlex.split(run(world, "pkg-config", "--cflags", "--libs", "twofold")) + ["-Wl,-rpath," + libdir]
    os.mkdir(world.path("by-pkg-config"))
    for name in ("embedded", "pipeline", "pubsub", "talk", "worker"):
        run(world, *cc, f"{examples}/{name}.c", "-o", "by-pkg-config/" + name, *shared)
    check_examples(world, world.path("by-pkg-config"))

    static = run(world, "pkg-config", "--static", "--cflags", "--libs", "twofold")
    link = shlex.split(static.replace("-ltwofold", "-l:libtwofold.a"))
    run(world, *cc, examples + "/pubsub.c", "-o", "static", *link)
    assert "usage" in start(world, "./static").ends(2)[1]

    world.write("user.cc", CXX_PROGRAM)
    world.write("CMakeLists.txt", STATIC_PROJECT)
    run(world, "cmake", "-B", "cxx")
    run(world, "cmake", "--build", "cxx")
    run(world, "cxx/user")


def test_install_this_build(world):
    for component in "Unspecified", "manual":  # this leaves the install_manifest.txt of the user's own installation
        run(world, "cmake", "--install", os.environ["TF_BUILD"], "--component", component,
            "--prefix", world.path("prefix"))
    sanitized = "TF_SANITIZE:BOOL=ON" in run(world, "cmake", "-N", "-L", os.environ["TF_BUILD"])
    check_prefix(world, ["-fsanitize=address,undefined"] if sanitized else [])


def test_installation_has_the_objects_of_the_tests_and_optimizes_at_the_link(world):
    def configure(*options):
        """Returns the compiler's commands, and the options of the program's link."""
        run(world, "cmake", "-S", ROOT, "-B", "build", "-G", "Ninja", *options)
        with open(world.path("build/compile_commands.json"), encoding="utf-8") as file:
            commands = {entry["command"] for entry in json.load(file)}
        return commands, run(world, "ninja", "-C", "build", "-t", "commands", "-s", "node/twofold").split()

    if not shutil.which("ninja") or not shutil.which("gcc"):
        raise lib.Skip("it needs ninja and gcc")
    world.env["CC"] = "gcc"
    for_tests, quick_link = configure("-DTF_TESTS=ON", "-DTF_QUICK=ON")
    for_installation, link = configure("-DTF_TESTS=OFF")
    assert for_installation < for_tests, for_installation - for_tests
    assert "-fno-lto" in quick_link and "-flto=auto" in link, (quick_link, link)


def test_readme_install_outlives_its_checkout(world):
    if not os.environ.get("TF_RELEASE_BUILD"):
        raise lib.Skip("makes a release build; tests/run all runs it")
    checkout = world.clone()
    with open(checkout + "/README.md", encoding="utf-8") as file:
        *build, install = map(shlex.split, re.findall(r"^(?:sudo )?(cmake .*)", file.read(), re.M))
    for command in [*build, install + ["--prefix", world.path("prefix")]]:
        run(world, *command, cwd=checkout)
    with open(checkout + "/build/release/compile_commands.json", encoding="utf-8") as file:
        assert "-Werror" not in file.read()
    shutil.rmtree(checkout)
    check_prefix(world, [])


test_readme_install_outlives_its_checkout.hang = 3600  # it builds the product
lib.main(globals())
