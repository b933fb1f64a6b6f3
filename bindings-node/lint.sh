#!/usr/bin/env bash
# Checks the types and imports of the sources, and the declarations that they compile to. It needs no native library.
set -euo pipefail
cd "$(dirname "$0")"
./install.sh lint
node node_modules/typescript/bin/tsc -p test
node test/declarations.mjs
node test/imports.mjs
