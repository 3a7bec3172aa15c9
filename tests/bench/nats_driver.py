"""Installs nats/driver.mjs and its packages in a temporary folder."""
import functools
import os
import shutil
import sys

import bench

sys.path += [os.path.join(bench.ROOT, "tests", folder) for folder in ("integration", "interop/agoric")]
import language_packages  # noqa: E402
import original  # noqa: E402


@functools.cache
def prepare_nats() -> list[str]:
    """Returns the driver's command."""
    source, folder = os.path.join(bench.ROOT, "tests/bench/nats"), language_packages.FOLDER / "nats"
    try:
        original.npm_ci(folder, source)
    except original.Missing as error:
        raise bench.Failed(str(error)) from error
    return ["node", shutil.copy(os.path.join(source, "driver.mjs"), folder)]
