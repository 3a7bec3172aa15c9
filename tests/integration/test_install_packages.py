"""deploy/install-packages, with the real apt and dpkg on a root and a repository in the test's folder. The tools that
manage services only record their calls."""
import hashlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

import lib
import manual
from releases import ROOT

TOOLS = "deb-systemd-helper deb-systemd-invoke invoke-rc.d pg_createcluster service systemctl update-rc.d".split()
# The calls in the scripts of Debian's servers.
POSTINST = """update-rc.d {0} defaults 19 21
invoke-rc.d --skip-systemd-native {0} start
deb-systemd-helper enable {0}.service
deb-systemd-helper enable {0}.timer
deb-systemd-invoke restart {0}.socket
systemctl enable --now {0}.socket
service {0} restart
pg_createcluster 15 main
"""
REGISTERED = ["update-rc.d server defaults-disabled", "deb-systemd-helper update-state server.service",
              "deb-systemd-helper update-state server.timer"]


def write(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text, "utf-8")
    path.chmod(0o755)


class System:
    def __init__(self, world):
        if os.geteuid() != 0 or not shutil.which("apt-get"):
            raise lib.Skip("needs root and apt")
        os.umask(0o022)  # dpkg-deb checks the modes
        self.world, self.root = world, Path(world.folder)
        root = self.root
        for folder in "etc/apt/apt.conf.d etc/apt/preferences.d repository tmp var/cache/apt var/lib/apt".split():
            (root / folder).mkdir(parents=True)
        for file in "calls", "var/lib/dpkg/status", "var/log/apt/term.log":
            write(root / file)
        for tool in TOOLS:
            write(root / "tools" / tool, f'#!/bin/sh\necho {tool} "$@" >>{root}/calls\n')
        write(root / "etc/apt/sources.list", f"deb [trusted=yes] copy:{root}/repository ./\n")
        path = f"{root}/tools:/usr/sbin:/usr/bin:/sbin:/bin"
        write(root / "apt.conf", f'''Dir "{root}"; APT::Sandbox::User "root"; DPkg::Path "{path}";
            DPkg::Inhibit-Shutdown "false";
            DPkg::Options {{ "--root={root}"; "--force-script-chrootless"; "--log=/dev/null"; }};''')
        self.env = dict(world.env, APT_CONFIG=f"{root}/apt.conf", DPKG_ADMINDIR=f"{root}/var/lib/dpkg", PATH=path,
                        TMPDIR=f"{root}/tmp")

    def offer(self, name, version=1, depends="", first="", is_service=True):
        source, deb = self.root / f"source/{name}{version}", self.root / f"repository/{name}{version}.deb"
        control = f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: none\nDescription: test\n"
        control += f"Depends: {depends}\n" if depends else ""
        write(source / "DEBIAN/control", control)
        if is_service:
            write(source / "DEBIAN/postinst", f"#!/bin/sh -e\n{first}\n{POSTINST.format(name)}")
            write(source / "DEBIAN/postrm", "#!/bin/sh\n")
            write(source / f"lib/systemd/system/{name}.service")
        self.run("dpkg-deb", "-Znone", "--build", source, deb)
        data = deb.read_bytes()
        with open(self.root / "repository/Packages", "a", encoding="ascii") as index:
            index.write(f"{control}Filename: {deb.name}\nSize: {len(data)}\n"
                        f"SHA256: {hashlib.sha256(data).hexdigest()}\n\n")

    def run(self, *command):
        return subprocess.run(command, env=self.env, check=True, capture_output=True, text=True).stdout

    def install(self, *names):
        """The installer leads a process group, as in a terminal."""
        write(self.root / "calls")
        self.world.programs.append(lib.Program(["setsid", ROOT + "/deploy/install-packages", *names], env=self.env))
        return self.world.programs[-1]

    def check(self, installed, calls):
        rows = self.run("dpkg-query", "-W", "-f", "${db:Status-Status} ${Package}=${Version}\n").splitlines()
        assert [row.split()[1] for row in rows if row.startswith("installed")] == installed.split(), rows
        assert (found := (self.root / "calls").read_text("ascii").splitlines()) == calls, found
        assert not os.listdir(self.root / "tmp")


def test_new_services_are_announced_and_neither_started_nor_enabled(world):
    system = System(world)
    system.offer("server")
    system.offer("client", depends="server", is_service=False)
    out = system.install("client").ends(0)[0].decode()
    assert "== installing client\nNew, with dependencies: server client\n" in out.split("Unpacking")[0], out
    system.check("client=1 server=1", REGISTERED)

    system.run("apt-get", "remove", "-y", "server")
    system.install("server").ends(0)
    calls = (system.root / "calls").read_text("ascii").splitlines()
    assert {"update-rc.d server disable", "deb-systemd-helper disable server.service"} < set(calls), calls


def test_existing_service_is_not_upgraded_even_as_a_dependency(world):
    system = System(world)
    system.offer("server")
    system.offer("library", is_service=False)
    system.install("server", "library").ends(0)
    system.offer("server", 2)
    system.offer("library", 2, is_service=False)
    system.offer("plugin", depends="server (= 2)", is_service=False)
    system.offer("headers", depends="library (= 2)", is_service=False)
    assert system.install("server", "library").succeeds() == b""
    out = system.install("server", "plugin", "headers").ends(0)[0].decode()
    assert "not installing plugin, which needs an upgrade of the service server" in out, out
    assert "require it: library\n" in out, out
    system.check("headers=1 library=2 server=1", [])


def test_ctrl_c_leaves_no_package_half_installed(world):
    system = System(world)
    os.mkfifo(world.path("gate"))
    system.offer("server", first="cat " + world.path("gate"))
    installer = system.install("server")
    with open(world.path("gate"), "wb"):
        os.killpg(installer.process.pid, signal.SIGINT)
    installer.ends(lib.INTERRUPTED)
    system.check("server=1", REGISTERED)


def test_failed_installation_can_be_repeated(world):
    system = System(world)
    system.offer("server", first="test -e " + world.path("fixed"))
    assert "cannot install absent" in system.install("absent").ends(1)[1]
    assert "repeat this command" in system.install("server").ends(1)[1]
    system.check("", [])
    world.write("fixed", "")
    system.install("server").ends(0)
    system.check("server=1", REGISTERED)


def test_other_systems_get_the_list_and_no_error(world):
    os.mkdir(world.path("bin"))
    os.symlink(shutil.which("bash"), world.path("bin/bash"))

    def install(*names):
        return lib.Program([ROOT + "/deploy/install-packages", *names], env=dict(world.env, PATH=world.path("bin")))
    assert install("cmake", "libssl-dev").succeeds().endswith(b": cmake libssl-dev\n")
    assert "usage" in install("--help").ends(1)[1]
    write(Path(world.path("bin/dpkg")), "#!/bin/sh\necho amd64\n")  # Fedora and Alpine offer it as a tool
    assert install("cmake").succeeds().endswith(b": cmake\n")


def test_toolchain_is_installed_only_where_a_tool_is_too_old(world):
    def install(cmake):
        for tool, version in ("gcc", "gcc (GCC) 16.1.0"), ("cmake", f"cmake version {cmake}"), ("node", "v27.0.0"):
            write(Path(world.path("bin"), tool), f"#!/bin/sh\necho '{version}'\n")
        env = dict(world.env, HOME=world.path("home"), PATH=world.path("bin") + ":/usr/bin:/bin")
        lib.Program(["bash", "-ec", manual.block("install-toolchain")], env=env, cwd=ROOT).ends(0)

    write(Path(world.path("bin/micromamba")), f'#!/bin/sh\necho "$@" >>{world.path("calls")}\n')
    install("4.10.1")
    assert not os.path.exists(world.path("calls"))
    install("3.25.1")
    calls = Path(world.path("calls")).read_text("utf-8").splitlines()
    assert len(calls) == 1 and calls[0].endswith("--channel conda-forge cmake=4.4"), calls
    assert os.readlink(world.path("home/.local/bin/cmake")).endswith("twofold-toolchain/cmake/bin/cmake")


lib.main(globals())
