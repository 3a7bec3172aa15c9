"""Calls that have a better replacement, and sleeping in tests that must not depend on time."""
import re

import lint

BANNED = {
    "strcpy": "snprintf or memcpy with a checked length",
    "strcat": "snprintf",
    "stpcpy": "snprintf",
    "strncpy": "memcpy with a checked length",
    "strncat": "snprintf",
    "sprintf": "snprintf",
    "vsprintf": "vsnprintf",
    "gets": "fgets or getline",
    "strtok": "strtok_r or a reader",
    "atoi": "strtol with its checks",
    "atol": "strtol with its checks",
    "atoll": "strtoll with its checks",
    "atof": "strtod with its checks",
    "rand": "tf_rand",
    "srand": "tf_rand",
    "random": "tf_rand",
    "alloca": "tf_alloc or a bounded array",
    "system": "posix_spawn",
    "popen": "posix_spawn",
    "tmpnam": "mkstemp",
    "mktemp": "mkstemp",
}
SLEEPS = ("sleep", "usleep", "nanosleep", "clock_nanosleep")
# A call, not a member, a declaration of a member or a longer name.
CALL = re.compile(r"(?<![\w.])(?<!->)(" + "|".join([*BANNED, *SLEEPS]) + r")\s*\(")
# Simulations run the node and the relay on virtual hosts, which only calls through tf_os can reach.
SYSTEM = re.compile(
    r"(?<![\w.])(?<!->)(ev(?:ent|timer)_(?:add|del|pending|free|active|base_(?:loop|dispatch|once))|evsignal_\w+"
    r"|bufferevent_\w+|evconnlistener_\w+|evbuffer_(?:read|write|write_atmost)|signal|sigaction"
    r"|clock_gettime(?!\(CLOCK_PROCESS_CPUTIME_ID)|time|gettimeofday|getrandom|poll|ioctl|getaddrinfo"
    r"|socket(?:pair)?|bind|listen|accept4?|connect|shutdown|(?:send|recv)(?:to|from|m?msg)?|[gs]etsockopt"
    r"|get(?:sock|peer)name|if_nametoindex|if_indextoname|getifaddrs)\("
)
# The rule covers the rest of paths/ and node/, and therefore any new front end.
REAL_SYSTEM = ("paths/system.c", "node/runtime/loop.c", "node/admin/socket.c", "node/sys/", "node/store/", "node/api/",
               "node/cli/", "node/lab/")


def main():
    tree = lint.Tree()
    for path in tree.ending(".c", ".h"):
        timeless = path.startswith(("tests/unit/", "tests/sim/", "node/lab/sim/")) or tree.is_pure(path)
        simulated = path.startswith(("paths/", "node/")) and not path.startswith(REAL_SYSTEM) and not tree.is_pure(path)
        for number, line in enumerate(tree.code(path).splitlines(), 1):
            for name in SYSTEM.findall(line) if simulated else ():
                tree.found(path, number, f"{name}: use tf_os (paths/system.h)")
            for name in CALL.findall(line):
                if name in BANNED:
                    tree.found(path, number, f"{name}: use {BANNED[name]}")
                elif timeless:
                    tree.found(path, number, f"{name}: nothing here may depend on the clock")
    tree.end()


main()
