#!/usr/bin/env bash
# Builds the wheel for tests and the demo: .setup/wheel/hstreamdb-*.whl, debug profile, this machine only.
#
# Does nothing if the Python sources and the library from `dev/build.sh -p hstreamdb-python` are unchanged.
set -euo pipefail
cd "$(dirname "$0")/.."
library=${CARGO_TARGET_DIR:-target}/debug/lib_native.so
[ "$(uname -s)" != Darwin ] || library=${library%.so}.dylib

checksums() {
    find "$library" bindings-python/pyproject.toml bindings-python/python -type f ! -name '*.pyc' -exec cksum {} + | LC_ALL=C sort
}

if [ -f "$library" ] && checksums | cmp -s - .setup/wheel/checksums; then exit 0; fi
if ! .setup/py/bin/maturin build --help 2>/dev/null | grep compression-method >/dev/null; then
    [ -x .setup/py/bin/pip ] || python3 -m venv .setup/py
    .setup/py/bin/pip install -q -U --disable-pip-version-check 'maturin>=1.7,<2'
fi
rm -rf .setup/wheel
# Not compressed: it is installed at once, and a debug build is large.
.setup/py/bin/maturin build -q --profile dev --features workspace-hack --locked --compression-method stored -m bindings-python/Cargo.toml -o .setup/wheel
[ ! -f "$library" ] || checksums >.setup/wheel/checksums
