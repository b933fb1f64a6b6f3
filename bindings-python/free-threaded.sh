#!/usr/bin/env bash
# Builds the wheel for free-threaded Python 3.14 and runs the tests without the GIL: bindings-python/free-threaded.sh [FILE...]
#
# `dev/free-threaded-python.sh` installs the interpreter. Ends with `free-threaded: N passed, N failed, N skipped`.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=$PWD/.setup/free-threaded
python=$folder/env/bin/python
if [ ! -x "$python" ]; then
    echo "bindings-python/free-threaded.sh: the interpreter is missing; run dev/free-threaded-python.sh" >&2
    exit 1
fi
target=${CARGO_TARGET_DIR:-$PWD/target}

dev/build.sh -q -p hstream-server
# In the usual target directory, this library and that for the stable ABI would replace each other at every build.
PYO3_CONFIG_FILE=$PWD/bindings-python/free-threaded.pyo3 cargo build -q --locked -p hstreamdb-python --target-dir "$target/free-threaded"
rm -rf "$folder/wheel"
bindings-python/pack.sh "$target/free-threaded/debug/lib_native.so" "linux_$(uname -m)" "$folder/wheel" cp314t

install=("$python" -m pip install -q --disable-pip-version-check --only-binary :all:)
"${install[@]}" --no-index --force-reinstall "$folder"/wheel/hstreamdb-*.whl
# A library that enables the GIL would fail the tests.
"${install[@]}" msgspec opentelemetry-sdk pandas pyarrow pydantic uvloop

tests=bindings-python/tests
[ $# -gt 0 ] || set -- "$tests"/free_threaded/test_*.py "$tests"/test_*.py
HSTREAM_SERVER_BINARY=$target/debug/hstream-server exec env -u PYTHON_GIL python3 "$tests/parallel.py" free-threaded "$tests" "$python" "$@"
