"""The Go and Rust code passes its formatters and linters. These are Debian's, since other versions differ."""
import os
import shutil
import subprocess
import tempfile

import lint

PATH = "/usr/bin:/bin"
GO = "deploy/examples/go/twofold.go"
RUST = "deploy/examples/publish.rs"
CRATE = "deploy/rust/src/lib.rs"


def main():
    tree = lint.Tree()
    # The header comes from the source tree, so nothing needs to be built or installed.
    env = {**os.environ, "PATH": PATH, "PKG_CONFIG": "true", "CGO_CPPFLAGS": f"-DTF_NO_COMPAT -I{tree.root}/proto"}
    env.pop("GOROOT", None)
    with tempfile.TemporaryDirectory() as folder:
        checks = [["gofmt", "-d", path] for path in tree.ending(".go")]
        clippy = ["clippy-driver", "--edition=2021", "-Dwarnings", "--emit=metadata", "--out-dir", folder]
        examples = [path for path in tree.ending(".rs") if path.startswith("deploy/rust/examples/")]
        checks += [["go", "vet", GO],
                   ["env", "-C", "deploy/go", "go", "vet", "./..."],
                   ["rustfmt", "--edition=2021", "--check", *tree.ending(".rs")],
                   [*clippy, RUST],
                   [*clippy, "--crate-type=lib", "--crate-name=twofold", CRATE]]
        checks += [[*clippy, f"--extern=twofold={folder}/libtwofold.rmeta", path] for path in examples]
        for tool, *_ in checks:
            if not shutil.which(tool, path=PATH):
                lint.skip(f"Debian's {tool} is not installed")
        for command in checks:
            run = subprocess.run(command, cwd=tree.root, env=env, check=False, capture_output=True, text=True)
            if run.returncode != 0 or run.stdout:  # gofmt exits with 0 after a difference
                tree.found(command[-1], 1, (run.stdout + run.stderr).strip())
    tree.end()


main()
