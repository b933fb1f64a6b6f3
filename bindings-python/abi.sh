#!/usr/bin/env bash
# Checks with abi3audit that a wheel imports only the stable ABI of the Python version in its tag: bindings-python/abi.sh WHEEL
set -euo pipefail
wheel=$(realpath "$1")
cd "$(dirname "$0")/.."
tools=.setup/abi3audit
if [ ! -x "$tools/bin/abi3audit" ]; then
    python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check --no-compile 'abi3audit>=0.0.26,<0.1'
fi
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
python3 -m zipfile -e "$wheel" "$scratch"
# abi3audit would read every symbol of a development build. Stripping keeps the imports.
strip "$scratch/hstreamdb/_native.abi3.so"
minor=$(sed -nE 's/^Tag: cp3([0-9]+)-abi3-.*/\1/p' "$scratch"/*.dist-info/WHEEL | head -n 1)
"$tools/bin/abi3audit" --strict --verbose --assume-minimum-abi3 "3.$minor" "$scratch/hstreamdb/_native.abi3.so"
