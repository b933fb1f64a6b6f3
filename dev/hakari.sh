#!/usr/bin/env bash
# Regenerates dev/workspace-hack after a change of dependencies. With --diff, only checks that it is up to date.
set -euo pipefail
cd "$(dirname "$0")/.."

version=0.9.39
tools=.setup/hakari-$version
[ -x "$tools/bin/cargo-hakari" ] || cargo install -q --locked --debug --root "$tools" "cargo-hakari@$version"
PATH=$PWD/$tools/bin:$PATH exec cargo hakari generate "$@"
