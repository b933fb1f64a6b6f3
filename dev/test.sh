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

# The examples bring the libraries that the guides use.
programs=(--lib --bins --examples)
test_programs=(--tests)
with_lint=""

give_up() {
    count "$1" 0 1 0
    report
    exit 1
}

install_tools() {
    local command
    # Installing mostly waits, so the build starts beside it. `compile` reports its errors later.
    timeout 2h dev/build.sh >/dev/null 2>&1 &
    for command in "$@"; do dev/setup.sh "$command" || return; done
    echo "Compiling the dependencies and the core client."
    wait "$!" || true
}

# set_up COMMAND...: installs the tools of each command.
set_up() {
    timed setting-up install_tools "$@" || give_up setup
}

# compile TARGET...
compile() {
    dev/build.sh --workspace "$@" --message-format=json-render-diagnostics >"$HSTREAM_CARGO_MESSAGES"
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
    timed compiling compile "${programs[@]}" "${test_programs[@]}" || give_up build
    if [ $# -gt 0 ]; then timed installing install_packages "$1" || give_up build; fi
}

compile_test_programs() {
    timed compiling-tests logged "$logs/compiling-tests.log" dev/build.sh -q --workspace "${programs[@]}" "${test_programs[@]}" &&
        touch "$scratch/compiled"
    cat "$logs/compiling-tests.log"
}

# A second compilation wastes minutes, and replaces programs while tests run them.
check_nothing_was_recompiled() {
    local crates
    crates=$(
        find target/debug/hstream-server -newer "$HSTREAM_CARGO_MESSAGES"
        find target/debug/.fingerprint -name invoked.timestamp -newer "$scratch/compiled" -printf '%h\n'
    )
    [ -n "$crates" ] || return 0
    printf '\nCargo compiled again after the build, because a source changed or a suite selects other features:\n%s\n' "$crates"
    count build 0 1 0
}

# rust_suite NAME FILTER [ARGUMENT...]
rust_suite() {
    suite "$1" dev/rust-tests.sh "$@"
}

# A test that needs one of these belongs to `make test-system`. It must fail in `make test` even if they are installed.
without_servers=(env HSTREAM_NATS_SERVER=/only/in/make-test-system HSTREAM_POSTGRES_BIN=/only/in/make-test-system)

# default_program_suites SUFFIX [WRAPPER...]: the suites of `make test` that only run programs and packages. Each has the suffix in
# its name, and is started by the wrapper.
default_program_suites() {
    local suffix=$1 language
    set -- "${without_servers[@]}" "${@:2}"
    for language in python node erlang; do
        suite "$language$suffix" "$@" "bindings-$language/test.sh"
    done
    suite "conformance$suffix" "$@" target/debug/conformance --target test --languages "$languages"
    suite "values$suffix" "$@" tests/values/test.sh
    suite "examples$suffix" "$@" examples/test.sh
    suite "stored-data$suffix" "$@" tests/stored_data/test.sh
}

# default_cargo_suites SUFFIX FILTER [WRAPPER...]: the other suites of `make test`. The filter selects the Rust tests.
default_cargo_suites() {
    local suffix=$1 filter=$2
    set -- "${without_servers[@]}" "${@:3}"
    suite "doctests$suffix" "$@" cargo test -q --locked --doc
    suite "rust$suffix" "$@" dev/rust-tests.sh rust "$filter"
}

system_program_suites() {
    local language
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

system_cargo_suites() {
    rust_suite rust-system "$system_tests"
    HSTREAM_TEST_STORE=nats rust_suite jetstream "$store_tests"
}

clockless_suites() {
    if [ -n "$with_lint" ]; then suite lint dev/lint.sh without-clippy; fi
    NEXTEST_PROFILE=beside rust_suite rust-clockless "$clockless_tests"
}

# run_suites COMMAND: runs the groups that `with_default` and `with_system` select. Suites on the real clock leave a quarter of the
# processor time unused. It goes to the build of the Rust tests, and then to the suites without a real clock.
run_suites() {
    set_up ${with_lint:+lint} "$1"
    timed compiling compile "${programs[@]}" || give_up build
    timed installing install_packages "$1" || give_up build
    keep_temporary_files_in_memory

    beside compile_test_programs
    if [ -n "$with_default" ]; then default_program_suites ""; fi
    if [ -n "$with_system" ]; then system_program_suites; fi
    wait_for_work_beside
    [ -f "$scratch/compiled" ] || give_up build

    if [ -n "$with_default" ]; then
        beside clockless_suites
        default_cargo_suites "" "$default_tests - $clockless_tests"
    fi
    if [ -n "$with_system" ]; then system_cargo_suites; fi
    wait_for_work_beside
    check_nothing_was_recompiled
}

# run_test [lint] [system]: with these, it also does the work of `make lint` and `make test-system`, in the same build.
run_test() {
    local command=test with_default=1 with_system="" addition
    for addition in "$@"; do
        case $addition in
        lint) with_lint=1 ;;
        system) command=test-system with_system=1 ;;
        *) usage ;;
        esac
    done
    if [ -n "$with_lint" ]; then
        export RUSTC_WORKSPACE_WRAPPER=$PWD/dev/clippy.sh
        test_programs+=(--bench '*')
    fi
    run_suites "$command"
}

run_test_sql() {
    set_up test
    build
    rust_suite sql "$default_tests & (package(hstream-sql) | $server_sql_tests)"
}

run_test_system() {
    local with_default="" with_system=1
    run_suites test-system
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
