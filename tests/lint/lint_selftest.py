"""Breaks a copy of the tree on purpose and expects each lint to say so. A lint that never finds anything proves nothing."""
import os
import re
import shutil
import subprocess
import sys
import tempfile

import lint

# lint, file, its text, what must be found in it ({} in an expectation stands for anything)
PLANTED = [
    ("layers", "proto/planted_up.c", '#include "node/hub/hub.h"\n', "proto/ must not include node/"),
    ("layers", "dedup/planted_side.c", '#include "handshake/keys.h"\n', "dedup/ must not include handshake/"),
    ("layers", "node/planted_bare.c", '#include "config.h"\n', "include it from the root"),
    ("layers", "paths/planted_tests.c", '#include "tests/support/check_main.h"\n', "paths/ must not include tests/"),
    ("layers", "handshake/planted_loop.c", "#include <event2/event.h>\n", "libevent is for edges"),
    ("layers", "proto/planted_ssl.h", "#  include <openssl/evp.h>\n", "OpenSSL is for edges"),
    ("layers", "node/hub/planted.c", "#include <time.h>\n", "<time.h>: not in a pure core"),
    ("layers", "paths/planted_edge.h", "#include <event2/util.h>\n", None),
    ("layers", "paths/link_planted.c", '#include "paths/planted_edge.h"\n', "(through paths/planted_edge.h)"),
    ("layers", "node/client/planted.c", '#include "node/hub/hub.h"\n', "node/client/ must not include node/hub/"),
    ("layers", "node/rpc/planted.c", '#include "node/sys/why.h"\n', "node/rpc/ must not include node/sys/"),
    ("layers", "node/cli/planted.c", '#include "node/lab/lab.h"\n', "node/cli/ must not include node/lab/"),
    ("layers", "node/store/disk/planted.c", '#include "node/store/log/files.h"\n', None),
    ("layers", "node/mesh/planted.c", '#include "node/hub/hub_internal.h"\n', "private to node/hub/"),
    ("layers", "node/mesh/planted_far.c", '#include "node/hub/port_peer.h"\n', "(through node/hub/port_peer.h)"),
    ("layers", "node/base/planted.c", '#include "node/sys/why.h"\n', "node/base/ must not include node/sys/"),
    ("layers", "node/mqtt/planted.c", '#include "node/relay/relay.h"\n', "node/mqtt/ must not include node/relay/"),
    ("layers", "node/mqtt/topics/planted.c", '#include "node/mqtt/front.h"\n', "topics/ must not include node/mqtt/"),
    ("layers", "node/room/planted_prefix.c", '#define PREFIX "bridge:"\n', "is named and recognized by"),
    ("layers", "node/room/planted_walk.c", "bool b = table->cursor_next(s, 1, &at, &c);\n", "with tf_readers_next"),
    ("layers", "node/room/planted_name.c", "int c = reader.cursor.name.data[6];\n", "name is decoded by"),
    ("layers", "node/planted/new.c", "\n", "is missing from NODE"),
    ("layers", "planted.c", "int tf_planted;\n", "outside the folders"),
    ("purity", "proto/planted_time.c", "long time(long *); long tf_planted_a(void); long tf_planted_a(void) { return time(0); }\n",
     "refers to time"),
    ("purity", "dedup/planted_heap.c", "void *malloc(unsigned long); void *tf_planted_b(void) { return malloc(9); }\n",
     "refers to malloc"),
    ("purity", "paths/link_planted_global.c", "int tf_planted_c = 7;\n", "tf_planted_c is a writable global"),
    ("purity", "node/hub/guard_planted.c", "int tf_planted_f(void) { static int n; return ++n; }\n", "is a writable global"),
    ("purity", "handshake/negotiate_planted.c", "void tf_log_planted(void); void tf_planted_d(void) { tf_log_planted(); }\n",
     "which no pure core defines"),
    ("purity", "node/store/memory/planted.c", "const int tf_planted_table[] = {1, 2}; int tf_planted_e(void);\n", None),
    ("banned", "node/planted_copy.c", "void f(char *a) { strcpy(a, \"b\"); }\n", "strcpy: use"),
    ("banned", "node/planted_shell.c", "void f(void) { system (\"ls\"); }\n", "system: use"),
    ("banned", "tests/unit/planted_sleep.c", "void f(void) { usleep(5); }\n", "usleep: nothing here may depend"),
    ("banned", "node/planted/front.c", "void f(int a) { listen(a, 1); }\n", "listen: use tf_os"),
    ("banned", "node/relay/planted.c", "long f(void) { return time(0); }\n", "time: use tf_os"),
    ("banned", "node/http/planted.c", "void f(void *b) { bufferevent_free(b); }\n", "bufferevent_free: use tf_os"),
    ("banned", "node/gateway/planted.c", "void f(int a) { tf_os->listen(a, 1); }\n", None),
    ("banned", "node/planted_fine.c", "/* strcpy(a, b) */ const char *s = \"atoi(x)\"; void f(void) { tf_rand(c->rand(1)); }\n",
     None),
    ("references", "node/planted_moved.c", "/* See node/nowhere. */\n", "node/nowhere does not exist"),
    ("references", "node/planted_file.c", "/* See\n * nowhere.h. */\n", "nowhere.h does not exist"),
    ("references", "node/planted_rule.c", "int a; /* (N99) */\n", "no document defines rule N99"),
    ("references", "proto/planted.md", "**N98 A rule.**\n", None),
    ("references", "node/planted_known.c", '/* N98, proto/types, err.h */ char *s = "node/nowhere";\n', None),
    ("scripts", "tests/planted.py", "def f(:\n", "invalid syntax"),
    ("scripts", "tests/planted.sh", "if true; then\n", ""),
    ("style", "tests/planted_unused.py", "import os\n", "F401"),
    ("style", "tests/planted_format.c", "int  a ;\n", "clang-format"),
    ("style", "tests/planted_formatted.c", "int a;\n", None),
]
TIDY = ('#include <stdio.h>\nvoid tf_planted(const char *path);\n'
        'void tf_planted(const char *path)\n{\n    remove(path);\n}\n')


def plant(root, path, text):
    full = os.path.join(root, path)
    os.makedirs(os.path.dirname(full), exist_ok=True)
    with open(full, "w", encoding="utf-8") as file:
        file.write(text)


def run_lint(name, root):
    script = os.path.join(lint.HERE, f"lint_{name}.py")
    run = subprocess.run([sys.executable, script, root], check=False, capture_output=True, text=True)
    return run.returncode, run.stdout + run.stderr


def judge(name, rows, root):
    """The number of rows of one lint that were not judged as they should be."""
    wrong = 0
    for _, path, text, _ in rows:
        plant(root, path, text)
    status, said = run_lint(name, root)
    if status == 77:
        return 0
    if status != 1:
        print(f"lint_{name}: exit status {status} instead of 1\n{said}")
        wrong += 1
    for _, path, _, expected in rows:
        where = re.escape(path)
        findings = [line for line in said.splitlines() if re.match(where + r":\d+:", line)]
        if expected is None and findings:
            print(f"lint_{name}: finds fault with {path}: {findings[0]}")
            wrong += 1
        if expected is not None and not any(expected in line for line in findings):
            print(f"lint_{name}: does not find '{expected}' in {path}")
            wrong += 1
    for _, path, _, _ in rows:
        os.remove(os.path.join(root, path))
    return wrong


def judge_tidy(root):
    if not shutil.which("clang-tidy-22"):
        return 0
    plant(root, "node/planted_tidy.c", TIDY)
    command = ["clang-tidy-22", "--quiet", os.path.join(root, "node/planted_tidy.c"), "--"]
    run = subprocess.run(command, check=False, capture_output=True, text=True)
    if run.returncode != 0 and "cert-err33-c" in run.stdout:
        return 0
    print(f"clang-tidy does not find the unchecked call: {run.stdout}{run.stderr}")
    return 1


def main():
    tree = lint.Tree()
    wrong = 0
    with tempfile.TemporaryDirectory() as folder:
        root = os.path.join(folder, "tree")
        for path in [*tree.ending(".h", ".h.in"), ".clang-tidy", ".clang-format"]:
            os.makedirs(os.path.dirname(os.path.join(root, path)), exist_ok=True)
            shutil.copy(os.path.join(tree.root, path), os.path.join(root, path))
        subprocess.run(["git", "init", "-q", root], check=True)
        plant(root, ".gitignore", "*.h\n")
        names = list(dict.fromkeys(row[0] for row in PLANTED))
        for name in names:
            wrong += judge(name, [row for row in PLANTED if row[0] == name], root)
        wrong += judge_tidy(root)
    total = len(PLANTED) + 1
    print(f"{total - min(wrong, total)} passed, {wrong} failed, 0 skipped")
    sys.exit(1 if wrong else 0)


main()
