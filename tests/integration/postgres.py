"""PostgreSQL servers in temporary directories that end with the test, and relays that use them."""
import atexit
import fcntl
import functools
import glob
import json
import os
import shutil
import signal
import subprocess
import tempfile

import lib
from machine import until

# PostgreSQL does not run as root.
ACCOUNT = {"user": "nobody", "group": "nogroup", "extra_groups": []} if os.geteuid() == 0 else {}
SETTINGS = "listen_addresses = ''\nshared_buffers = 32MB\ndynamic_shared_memory_type = mmap\nwal_keep_size = 256MB\n"


def program(name):
    servers = sorted(glob.glob("/usr/lib/postgresql/*/bin/initdb")) or [shutil.which("initdb")]
    if servers[-1] is None:
        raise lib.Skip("PostgreSQL is not installed")
    return os.path.join(os.path.dirname(os.path.realpath(servers[-1])), name)


def run(*command):
    subprocess.run(command, check=True, cwd="/", stdout=subprocess.DEVNULL, **ACCOUNT)


def make_folder():
    folder = tempfile.mkdtemp(prefix="twofold-pg-")
    if ACCOUNT:
        shutil.chown(folder, ACCOUNT["user"])
    return folder


@functools.cache
def template():
    """An archive of an empty cluster. The scripts of a build share it, until PostgreSQL or this file changes."""
    cache = os.environ.get("TF_BUILD")
    if not cache:  # a benchmark
        cache = make_folder()
        atexit.register(shutil.rmtree, cache)
    version = "-".join(str(int(os.path.getmtime(path))) for path in (program("initdb"), __file__))
    archive = os.path.join(cache, f"postgres-{version}.tar")
    with open(archive + ".lock", "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.path.exists(archive):
            folder = make_folder()
            run(program("initdb"), "-D", folder + "/data", "-U", "postgres", "--auth-local=trust",
                "--auth-host=scram-sha-256", "--no-sync", "--locale=C", "-E", "UTF8")
            subprocess.run(["tar", "-cf", archive + ".new", "-C", folder, "data"], check=True)
            os.rename(archive + ".new", archive)
            shutil.rmtree(folder)
    return archive


class Server:
    """Listens on a unix socket in its folder. With `primary`, it is a standby of that server."""

    def __init__(self, settings="", primary=None, defaults=SETTINGS, port=5432):
        self.folder = make_folder()
        self.data, self.port, self.process = self.folder + "/data", port, None
        if primary is None:
            subprocess.run(["tar", "-xf", template(), "-C", self.folder], check=True)
        else:
            run(program("pg_basebackup"), "-h", primary.folder, "-U", "postgres", "-D", self.data, "-R", "-c", "fast",
                "--no-sync")
        with open(self.data + "/postgresql.conf", "a", encoding="ascii") as file:
            file.write(f"{defaults}port = {port}\nunix_socket_directories = '{self.folder}'\n{settings}\n")
        self.url = url(self)
        self.start()

    def start(self):
        def ready():
            if self.process is None or self.process.poll() is not None:  # backends of a killed server may linger
                with open(self.folder + "/log", "ab") as log:
                    self.process = subprocess.Popen([program("postgres"), "-D", self.data], cwd="/", stdout=log,
                                                    stderr=log, **ACCOUNT)
            return self.psql("SELECT 1").returncode == 0
        until(ready)

    def psql(self, statement):
        return subprocess.run([program("psql"), "-XqAt", "-c", statement, self.url], capture_output=True, text=True,
                              check=False)

    def sql(self, statement):
        done = self.psql(statement)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def wait_sql(self, statement, value):
        until(lambda: self.psql(statement).stdout.strip() == str(value))

    def backends(self):
        """The processes that serve relays."""
        found = self.psql("SELECT pid FROM pg_stat_activity WHERE application_name = 'twofold'")
        return [int(pid) for pid in found.stdout.split()]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def stop(self, how=signal.SIGQUIT):
        if self.process.poll() is None:
            self.process.send_signal(how)
        self.process.wait()

    def require_standby(self, names="*"):
        self.sql(f"ALTER SYSTEM SET synchronous_standby_names = '{names}'")
        self.sql("SELECT pg_reload_conf()")
        self.wait_sql("SHOW synchronous_standby_names", names)

    def promote(self):
        assert self.sql("SELECT pg_promote(true, 170)") == "t"

    def remove(self):
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)


def url(*servers, user="postgres", database="postgres"):
    hosts = ",".join(server.folder for server in servers)
    return f"postgresql:///{database}?user={user}&host={hosts}&port={servers[0].port}"


def require_support():
    """Reads the build's configuration, because the default suite runs scripts before the C tests are built."""
    with open(os.path.join(os.environ["TF_BUILD"], "CMakeCache.txt"), encoding="utf-8") as file:
        settings = file.read().splitlines()
    if "TF_POSTGRES:BOOL=ON" not in settings or "LIBPQ_FOUND:INTERNAL=1" not in settings:
        raise lib.Skip("this build has no PostgreSQL support")


def load_dump(world: lib.World, server: Server, name: str = "postgres.sql") -> Server:
    subprocess.run([program("psql"), "-Xq", "-v", "ON_ERROR_STOP=1", "-f", world.path(name), server.url], check=True,
                   stdout=subprocess.DEVNULL)
    return server


def set_database_clock(database: Server, error: int) -> None:
    database.sql("CREATE OR REPLACE FUNCTION twofold.now_ms() RETURNS bigint LANGUAGE sql "
                 f"RETURN floor((extract(epoch FROM clock_timestamp()) + {error}) * 1000)")


def with_servers(test):
    """Calls test(world, start), where start(...) returns a new Server."""
    @functools.wraps(test)
    def wrapped(world):
        servers = []

        def start(*settings, **more):
            servers.append(Server(*settings, **more))
            return servers[-1]
        require_support()
        try:
            test(world, start)
        finally:
            for server in servers:
                server.remove()
    return wrapped


def relays(world, store, count, *options):
    return [world.relay("--store", store, *options, data=f"relay{number}") for number in range(count)]


def any_of(*equivalent):
    """The URI that fails over between the relays, in this order."""
    return equivalent[0].uri + "?" + "&".join("or=" + relay.uri.removeprefix("twofold://") for relay in equivalent[1:])


def objects(output):
    return [json.loads(line) for line in bytes(output).splitlines()]


def cat(world, relay, channel="c", *options):
    return world.twofold("cat", "-i", world.key("sub"), relay.uri, channel, *options).succeeds()


def write(pub, *lines):
    pub.process.stdin.write(b"".join(line + b"\n" for line in lines))
    pub.process.stdin.flush()
