#!/usr/bin/env bash
# Builds packages of the workspace in one cargo call: `dev/build.sh -p hstream-server -p hstreamdb-python`.
#
# One call compiles shared dependencies once and keeps all cores busy. The bindings' install scripts call cargo themselves and
# then find everything up to date.
set -euo pipefail
cd "$(dirname "$0")/.."

# The values that maturin passes to pyo3's build scripts. With other values, maturin would rebuild the Python binding.
if command -v python3 >/dev/null; then
    PYO3_PYTHON=$(python3 -c 'import sys; print(sys.executable)')
    PYO3_ENVIRONMENT_SIGNATURE=$("$PYO3_PYTHON" -c 'import struct, sys
print("cpython-%d.%d-%dbit" % (sys.version_info[:2] + (8 * struct.calcsize("P"),)))')
    export PYO3_PYTHON PYO3_ENVIRONMENT_SIGNATURE PYO3_BUILD_EXTENSION_MODULE=1 PYTHON_SYS_EXECUTABLE=$PYO3_PYTHON
fi

# With huge pages in its allocator, the compiler is faster.
[ "$(uname -s)" != Linux ] || export MALLOC_CONF=${MALLOC_CONF-thp:always,metadata_thp:always}

# Enables the same features of the core and of all dependencies as `cargo test`: see dev/workspace-hack.
shared=(-p workspace-hack -p hstreamdb --features hstreamdb/opentelemetry)
for argument in "$@"; do
    case $argument in
    hstreamdb-python | hstreamdb-node | hstreamdb-nif) shared+=(--features "$argument/workspace-hack") ;;
    --workspace) shared=(--features=hstreamdb-{python,node,nif}/workspace-hack) ;;
    esac
done

exec cargo build --locked "$@" "${shared[@]}"
