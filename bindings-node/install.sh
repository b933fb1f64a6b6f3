#!/usr/bin/env bash
# Builds the package, and installs the npm packages of a command: install.sh [demo|lint|test|test-system|test-all]
set -euo pipefail
cd "$(dirname "$0")"

install_packages() {
    # npm writes the first file after it has installed the packages in the second.
    [ "$1/node_modules/.package-lock.json" -nt "$1/package-lock.json" ] ||
        (cd "$1" && npm ci --include=dev --no-audit --no-fund --loglevel=error >/dev/null)
}

install_packages .
case ${1:-demo} in
lint) node build.mjs --typescript-only ;;
demo | test | test-system) node build.mjs ;;
test-all)
    node build.mjs
    for project in test-package test-package/{bundlers,jest,runtimes}; do install_packages "$project"; done
    node npm/library.mjs linux-x64-gnu
    ;;
*)
    echo "usage: bindings-node/install.sh [demo|lint|test|test-system|test-all]" >&2
    exit 2
    ;;
esac
