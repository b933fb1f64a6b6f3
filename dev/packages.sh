#!/usr/bin/env bash
# Builds a client package, the server, its connectors and the CLI for this machine in dist/: dev/packages.sh python|node|erlang
#
# It uses the profile `quick`. `make dist` builds the release packages, which have link-time optimisation and also run on older
# systems.
set -euo pipefail
cd "$(dirname "$0")/.."
dist=$PWD/dist
built=${CARGO_TARGET_DIR:-$PWD/target}/quick

fail() {
    printf 'packages.sh: %s\n' "$*" >&2
    exit 1
}

# need PROGRAM WHAT-TO-INSTALL
need() {
    command -v "$1" >/dev/null || fail "$1 is missing; install $2"
}

# library NAME: prints the platform-specific file of a shared library.
library() {
    find "$built" -maxdepth 1 -name "lib$1.so" -o -maxdepth 1 -name "lib$1.dylib"
}

# Prints Node's name of the platform, as in bindings-node/npm/platforms.json.
platform() {
    node -p 'const libc = process.report.getReport().header.glibcVersionRuntime ? "gnu" : "musl";
        [process.platform, process.arch, ...(process.platform === "linux" ? [libc] : [])].join("-")'
}

need cargo "Rust 1.91 or later with rustup"
need cc "a C compiler, on Debian and Ubuntu with: apt-get install build-essential; on macOS with: xcode-select --install"
need python3 "Python 3"
version=$(python3 dev/release/version.py show)
case ${1:-} in
python)
    python3 -c 'import ensurepip, venv' 2>/dev/null ||
        fail "python3 cannot make virtual environments; install its module venv, on Debian and Ubuntu with: apt-get install python3-venv"
    binding=hstreamdb-python
    abi=abi3
    # Free-threaded Python has no stable ABI.
    if python3 -c 'import sys; sys.exit(sys.version_info[:2] != (3, 14) or "t" not in sys.abiflags)'; then
        abi=cp314t
        export PYO3_CONFIG_FILE=$PWD/bindings-python/free-threaded.pyo3
    fi
    ;;
node)
    need npm "Node.js 20.17 or later"
    binding=hstreamdb-node
    ;;
erlang)
    need escript "Erlang/OTP 25 or later"
    dev/system-packages.sh erlang-crypto
    binding=hstreamdb-nif
    ;;
*)
    echo "usage: dev/packages.sh python|node|erlang" >&2
    exit 2
    ;;
esac
# Separate calls keep the features of shared dependencies apart, so the server is compiled once for all languages.
cargo build --locked --profile quick -p hstream-server -p hstream-cli --bin hstream-server --bin hstream
cargo build --locked --profile quick -p hstream-source -p hstream-destination
# The build of the Python module needs no interpreter.
PYO3_NO_PYTHON=1 cargo build --locked --profile quick -p "$binding"
mkdir -p "$dist"

case $1 in
python)
    # pip would prefer release wheels because of their platform tags.
    rm -f "$dist"/hstreamdb{,_server}-"$version"-*.whl
    tag=$(python3 -c 'import re, sysconfig; print(re.sub("[-.]", "_", sysconfig.get_platform()))')
    # Python on macOS reports a minor version that pip rejects, or two architectures.
    [ "$(uname -s)" != Darwin ] || tag=macosx_11_0_$(uname -m)
    bindings-python/pack.sh "$(library _native)" "$tag" "$dist" "$abi"
    server-sim/packages/python/pack.sh "$built/hstream-server" "$tag" "$dist"
    ;;
node)
    platform=$(platform)
    rm -f "$dist"/hstreamdb-{,client-*-,server-,server-*-}"$version".tgz
    install -d "bindings-node/npm/$platform"
    install -m 644 "$(library hstreamdb_node)" "bindings-node/npm/$platform/hstreamdb.node"
    [ -x bindings-node/node_modules/.bin/tsc ] || (cd bindings-node && npm ci --include=dev --no-audit --no-fund --loglevel=error)
    node bindings-node/npm/pack.mjs "$dist"
    node server-sim/packages/npm/pack.mjs "$built/hstream-server" "$platform" "$version" "$dist"
    ;;
erlang)
    bindings-erlang/package.sh "$(library hstreamdb_nif)" "" "$dist"
    install "$built"/hstream{,-server,-source,-destination} "$dist"
    install -m 644 LICENSE server-sim/packages/LICENSE-THIRD-PARTY "$dist"
    ;;
esac
