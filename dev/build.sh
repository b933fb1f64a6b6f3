#!/usr/bin/env bash
# Builds packages of the workspace in one cargo call: `dev/build.sh -p hstream-server -p hstreamdb-python`.
#
# One call compiles what they share once and keeps every processor at work. maturin, build.mjs and rebar3, which call cargo
# themselves, then find their part done.
set -euo pipefail
cd "$(dirname "$0")/.."

# What maturin tells the build scripts of pyo3; with other values its own call would build the Python half once more.
PYO3_PYTHON=$(python3 -c 'import sys; print(sys.executable)')
PYO3_ENVIRONMENT_SIGNATURE=$("$PYO3_PYTHON" -c 'import struct, sys
print("cpython-%d.%d-%dbit" % (sys.version_info[:2] + (8 * struct.calcsize("P"),)))')
export PYO3_PYTHON PYO3_ENVIRONMENT_SIGNATURE PYO3_BUILD_EXTENSION_MODULE=1 PYTHON_SYS_EXECUTABLE=$PYO3_PYTHON

# The same features of shared dependencies as in `cargo test`: see dev/workspace-hack.
shared=(-p workspace-hack)
for argument in "$@"; do
    case $argument in
    hstreamdb-python | hstreamdb-node | hstreamdb-nif) shared+=(--features "$argument/workspace-hack") ;;
    esac
done

exec cargo build --locked "$@" "${shared[@]}"
