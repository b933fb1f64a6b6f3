#!/usr/bin/env bash
# Formatters and linters of every language; changes nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:$PWD/.setup/bin
cargo fmt --all --check
cargo clippy --locked --all-targets -- -D warnings
# What the languages offer is written from the tables of the core.
cargo run --locked -q -p hstreamdb-surface -- --check
cargo clippy --locked -p hstream-destination --all-targets -- -D warnings
# The bindings are loaded by their languages and tested from there; as Rust test targets they would be empty.
cargo clippy --locked -p hstreamdb-python -p hstreamdb-nif -p hstreamdb-node -- -D warnings

# Python.
.setup/py/bin/ruff format -q --check benches bindings-python compat conformance deploy dev demo packages server-sim
.setup/py/bin/ruff check -q benches bindings-python compat conformance deploy dev demo packages server-sim

# JavaScript and TypeScript.
(
    cd bindings-node
    [ -x node_modules/.bin/prettier ] || npm ci --no-audit --no-fund --loglevel=error
    node_modules/.bin/prettier --check --log-level=warn --config .prettierrc.json \
        ts test test-package npm build.mjs native-library.mjs 'examples/*.mts' '../benches/node/*.mjs' ../conformance/adapters/node.mjs ../demo/workers/worker.mjs \
        '../server-sim/src/http/console/page/*.{js,css,html,ts}' '../server-sim/tests/http/browser/*.mjs' ../packages
    # The console page is plain JavaScript with types in comments.
    node node_modules/typescript/bin/tsc -p ../server-sim/src/http/console/page
)

# Erlang: no formatter is to be had from Debian; the compiler's warnings are errors, and calls are cross-checked.
(cd bindings-erlang && HSTREAMDB_PROFILE=dev rebar3 as strict xref)

# One version everywhere.
dev/release/version.py

# Links and anchors between Markdown files, and the program of the Rust quick start.
dev/docs.sh links

# Shell.
shellcheck dev/*.sh dev/manual/*.sh dev/release/*.sh packages/*.sh bindings-*/*.sh compat/*/*.sh benches/*.sh benches/*/*.sh bindings-erlang/hstreamdb_erl/build.sh server-sim/tests/http/browser/test.sh .ci/run
shfmt -i 4 -d dev/*.sh dev/manual/*.sh dev/release/*.sh packages/*.sh bindings-*/*.sh compat/*/*.sh benches/*.sh benches/*/*.sh bindings-erlang/hstreamdb_erl/build.sh server-sim/tests/http/browser/test.sh .ci/run
