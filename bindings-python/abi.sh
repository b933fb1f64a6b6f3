#!/usr/bin/env bash
# Checks with abi3audit that a wheel imports only the stable ABI of the Python version in its tag: bindings-python/abi.sh WHEEL
#
# `bindings-python/abi.sh --install` only installs abi3audit.
set -euo pipefail
here=$(dirname "$0")
tools=$here/../.setup/abi3audit
"$here/venv.sh" python3 "$tools" 'abi3audit>=0.0.26,<0.1'
[ "$1" != --install ] || exit 0
wheel=$1
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
python3 -m zipfile -e "$wheel" "$scratch"
# abi3audit would read every symbol of a development build. Stripping keeps the imports.
strip "$scratch/hstreamdb/_native.abi3.so"
minor=$(sed -nE 's/^Tag: cp3([0-9]+)-abi3-.*/\1/p' "$scratch"/*.dist-info/WHEEL | head -n 1)
"$tools/bin/abi3audit" --strict --verbose --assume-minimum-abi3 "3.$minor" "$scratch/hstreamdb/_native.abi3.so"
