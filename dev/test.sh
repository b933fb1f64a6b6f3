#!/usr/bin/env bash
# Lists the suites of each test command: dev/test.sh test [lint] [system] | test-sql | test-system | test-all [PART...]
#
# docs/development/testing.md says which command a test belongs to. The last line is `N passed, N failed, N skipped`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
# shellcheck source=dev/suites.sh
source dev/suites.sh
# shellcheck source=dev/rust-filters.sh
source dev/rust-filters.sh

PATH=$PATH:$PWD/.setup/bin
# Names the libraries that `build` has compiled. The Rust code of the guides is compiled against them.
export HSTREAM_CARGO_MESSAGES=$scratch/cargo-messages
export HSTREAM_PUBLISHED_DESCRIPTOR=$PWD/.setup/published/hstreamdb-api-0.6.1.bin
# An Erlang VM that has nothing to do would spin on a processor that another test needs.
export ERL_FLAGS="+sbwt none +sbwtdcpu none +sbwtdio none ${ERL_FLAGS:-}"
languages=rust,python,node,erlang

# cargo-nextest would otherwise build the examples later.
targets=(--lib --bins --tests --examples)

give_up() {
    count "$1" 0 1 0
    report
    exit 1
}

# set_up COMMAND...: installs the tools of each command.
set_up() {
    local command
    for command in "$@"; do
        timed "setup-$command" dev/setup.sh "$command" || give_up setup
    done
}

compile() {
    dev/build.sh --workspace "${targets[@]}" --message-format=json-render-diagnostics >"$HSTREAM_CARGO_MESSAGES"
}

install_packages() {
    local language
    for language in python node erlang; do
        "bindings-$language/install.sh" "$1" >/dev/null || return
    done
    [ "$1" = test ] || { tests/compat/python/install.sh && tests/guides/install.sh; }
}

# build [COMMAND]: compiles everything, and installs the packages with the libraries that the command's tests use.
build() {
    timed compiling compile || give_up build
    touch "$scratch/compiled"
    if [ $# -gt 0 ]; then timed installing install_packages "$1" || give_up build; fi
}

# A second compilation wastes minutes, and replaces programs while tests run them.
check_nothing_was_recompiled() {
    local crates
    crates=$(find target/debug/.fingerprint -name invoked.timestamp -newer "$scratch/compiled" -printf '%h\n')
    [ -n "$crates" ] || return 0
    printf '\nCargo compiled again after the build, because a source changed or a suite selects other features:\n%s\n' "$crates"
    count build 0 1 0
}

# rust_suite NAME FILTER [ARGUMENT...]
rust_suite() {
    suite "$1" dev/rust-tests.sh "$@"
}

# default_suites SUFFIX FILTER [WRAPPER...]: the suites of `make test`, each with the suffix in its name, and started by the wrapper.
# The filter selects the Rust tests.
default_suites() {
    local suffix=$1 filter=$2 language
    shift 2
    # A test that needs one of these belongs to `make test-system`. It must fail here even if they are installed.
    local -x HSTREAM_NATS_SERVER=/only/in/make-test-system HSTREAM_POSTGRES_BIN=/only/in/make-test-system
    suite "rust$suffix" "$@" dev/rust-tests.sh rust "$filter"
    suite "doctests$suffix" "$@" cargo test -q --locked --doc
    for language in python node erlang; do
        suite "$language$suffix" "$@" "bindings-$language/test.sh"
    done
    suite "conformance$suffix" "$@" target/debug/conformance --target test --languages "$languages"
    suite "values$suffix" "$@" tests/values/test.sh
    suite "examples$suffix" "$@" examples/test.sh
    suite "stored-data$suffix" "$@" tests/stored_data/test.sh
}

system_suites() {
    local language
    rust_suite rust-system "$system_tests"
    HSTREAM_TEST_STORE=nats rust_suite jetstream "$store_tests"
    suite conformance-system target/debug/conformance --target test-system --languages rust
    suite failover target/debug/failover --languages "$languages" --seconds 25 --faults kill
    suite failover-jetstream target/debug/failover-jetstream --rounds 3
    suite sql-duckdb tests/sql/test.sh
    suite capture tests/capture/test.sh
    suite full-store tests/full_store/test.sh
    suite postgresql tests/postgresql/test.sh
    suite stored-data-system tests/stored_data/test.sh system
    suite protocol tests/protocol/test.sh
    for language in python node erlang; do
        suite "$language-system" "bindings-$language/test.sh" system
    done
    suite guides tests/guides/test.sh --one-language
    suite published tests/compat/python/test.sh
    suite helm dev/helm.sh
}

clockless_suites() {
    if [ -n "$with_lint" ]; then suite lint dev/lint.sh without-clippy; fi
    NEXTEST_PROFILE=beside rust_suite rust-clockless "$clockless_tests"
}

# run_test [lint] [system]: with these, it also does the work of `make lint` and `make test-system`, in the same build.
run_test() {
    local command=test with_lint="" addition
    for addition in "$@"; do
        case $addition in
        lint) with_lint=1 ;;
        system) command=test-system ;;
        *) usage ;;
        esac
    done
    set_up ${with_lint:+lint} "$command"
    if [ -n "$with_lint" ]; then
        export RUSTC_WORKSPACE_WRAPPER=$PWD/dev/clippy.sh
        targets+=(--bench '*')
    fi
    build "$command"
    beside clockless_suites
    default_suites "" "$default_tests - $clockless_tests"
    if [ "$command" = test-system ]; then system_suites; fi
    wait_for_suites_beside
    check_nothing_was_recompiled
}

run_test_sql() {
    set_up test
    build
    rust_suite sql "$default_tests & (package(hstream-sql) | $server_sql_tests)"
}

run_test_system() {
    set_up test-system
    build test-system
    system_suites
    check_nothing_was_recompiled
}

usage() {
    echo "usage: dev/test.sh test [lint] [system] | test-sql | test-system | test-all [PART...]" >&2
    exit 2
}

unset HSTREAM_TEST_ALL
seed=1
case ${1:-} in
test | test-sql | test-system) ;;
test-all)
    # shellcheck source=dev/test-parts.sh
    source dev/test-parts.sh
    seed=$((RANDOM << 15 | RANDOM))
    ;;
*) usage ;;
esac
export HSTREAM_TEST_SEED=${HSTREAM_TEST_SEED:-$seed}
echo "HSTREAM_TEST_SEED=$HSTREAM_TEST_SEED"
"run_${1//-/_}" "${@:2}"
report
