#!/usr/bin/env bash
# Runs the formatters, linters and type checkers of every language in check mode: dev/lint.sh [without-clippy]
set -euo pipefail
cd "$(dirname "$0")/.."

lint_rust() {
    cargo fmt --all --check
    # The bindings' generated code must match the core's tables.
    dev/build.sh -q -p hstreamdb-surface
    "${CARGO_TARGET_DIR:-target}/debug/hstreamdb-surface" --check
}

lint_clippy() {
    cargo clippy --locked --all-targets -- -D warnings
    # The bindings are loaded by their languages and tested from there; as Rust test targets they would be empty.
    cargo clippy --locked -p hstreamdb-python -p hstreamdb-nif -p hstreamdb-node -p workspace-hack -p hstreamdb \
        --features hstreamdb-nif/workspace-hack,hstreamdb/opentelemetry -- -D warnings
}

lint_others() {
    # Arguments of log macros must have no side effects, in Rust and in Erlang.
    python3 -B -m doctest dev/log_arguments.py
    python3 -B dev/log_arguments.py

    python3 -B dev/comment_width.py

    # Python.
    .setup/py/bin/ruff format -q --check bindings-python deploy dev examples server-sim tests
    .setup/py/bin/ruff check -q bindings-python deploy dev examples server-sim tests
    bindings-python/types.sh
    # The site imports the stubs as modules, which is stricter than a type checker.
    dev/site/build.sh python >/dev/null

    # JavaScript and TypeScript.
    (
        cd bindings-node
        ./lint.sh
        node_modules/.bin/prettier --check --log-level=warn --config .prettierrc.json \
            ts test test-package npm build.mjs native-library.mjs 'examples/*.mts' '../dev/benches/node/*.mjs' ../tests/conformance/adapters/node.mjs '../tests/{values,postgresql}/**/*.mjs' '../examples/**/*.{mjs,mts}' \
            '../server-sim/src/http/console/page/*.{js,css,html,ts}' '../server-sim/tests/http/browser/*.mjs' ../server-sim/packages '../dev/site/*.{mjs,css}' ../docs/site.js
        # The console page is plain JavaScript with types in comments.
        node node_modules/typescript/bin/tsc -p ../server-sim/src/http/console/page
    )

    # Erlang: Debian has no formatter. Compiler warnings are errors, and xref checks the calls.
    bindings-erlang/lint.escript

    # All files must have the same version.
    dev/release/version.py

    # The licence notices must list the crates in Cargo.lock that are linked.
    python3 -B dev/notices --check

    # Links, anchors and decision numbers in all files, the site's navigation, and the program of the Rust quick start.
    dev/docs.sh links

    # Shell.
    git ls-files -z '*.sh' .ci/run tests/guides/bin | xargs -0 shellcheck
    git ls-files -z '*.sh' .ci/run tests/guides/bin | xargs -0 shfmt -i 4 -d
}

# The other tools use one core each, so they run beside cargo. Unlike a background job, both sides of a pipe get Ctrl-C.
case ${1:-} in
'') lint_others >&2 | {
    lint_rust
    lint_clippy
} ;;
without-clippy) lint_others >&2 | lint_rust ;;
*)
    echo "usage: dev/lint.sh [without-clippy]" >&2
    exit 2
    ;;
esac
echo "lint: 1 passed, 0 failed"
