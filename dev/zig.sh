#!/usr/bin/env bash
# Installs zig and cargo-zigbuild in .setup/zig and prints their bin folder. Release binaries are linked by zig, so that they run
# on glibc 2.17 and can be cross-compiled.
set -euo pipefail
cd "$(dirname "$0")/.."
zig=0.17.1
zigbuild=0.24.0
installed=.setup/zig/installed
if [ "$(cat "$installed" 2>/dev/null)" != "$zig $zigbuild" ]; then
    rm -rf .setup/zig
    mkdir -p .setup
    python3 -m venv .setup/zig
    .setup/zig/bin/pip install -q --disable-pip-version-check --only-binary :all: \
        "ziglang==$zig" "cargo-zigbuild==$zigbuild" >&2
    echo "$zig $zigbuild" >"$installed"
fi
echo "$PWD/.setup/zig/bin"
