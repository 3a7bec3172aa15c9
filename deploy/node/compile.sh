#!/bin/sh
# Compiles twofold.node in the current folder. `npm pack` runs this, so that installing needs no compiler.
# Arguments replace the compiler's flags for libtwofold.
set -eu

fail() {
    echo "twofold: $*" >&2
    exit 1
}

headers=$(node -p 'path.join(process.execPath, "../../include/node")')
[ -f "$headers/node_api.h" ] || fail "install Node.js 26 with its headers: $headers/node_api.h is missing"
if [ $# -eq 0 ]; then
    pkg-config --atleast-version=0.8 twofold ||
        fail "install pkg-config and libtwofold 0.8 or later (the Debian package libtwofold-dev), or set PKG_CONFIG_PATH"
    # shellcheck disable=SC2046  # pkg-config prints several flags
    set -- $(pkg-config --cflags --libs twofold)
fi
# A library beside the addon comes first. With `now`, an older library fails to load instead of ending the process later.
# shellcheck disable=SC2016  # the loader expands $ORIGIN
exec "${CC:-cc}" -std=gnu23 -O2 -Wall -Wextra -shared -fPIC -s "-I$headers" -o twofold.node "$(dirname "$0")/addon.c" "$@" \
    -Wl,-z,now,-z,nodelete,--disable-new-dtags,-rpath,'$ORIGIN'
