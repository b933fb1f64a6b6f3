#!/usr/bin/env bash
# Runs the tests of all languages, lists the slowest ones and ends with the line `N passed, N failed`.
#
#   dev/test.sh            `make test`: exhaustive tests take a sample
#   dev/test.sh all        `make test-all`: every part below, without sampling
#   dev/test.sh PART...    `make test-all PARTS="..."`: some of these parts
#
# HSTREAM_TEST_FULL=1 gives the parts sizes that take hours. A suite that crashes or times out counts as one failure.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
if [ "$(uname -s)" != Linux ]; then
    echo "dev/test.sh: the tests need Linux; on this system, make demo checks the server and all clients" >&2
    exit 2
fi

# Each part is a function part_NAME below. It can run alone, and should take at most 20 minutes on two cores.
all_parts=(client consumer_simulation server sql sql_engine sql_comparison jetstream connectors gossip python free_threaded node erlang conformance http kubernetes platforms api upgrade readme quickstarts installs release)
parts=("$@")
[ "${1:-}" != all ] || parts=("${all_parts[@]}")
for part in "${parts[@]}"; do
    if [[ " ${all_parts[*]} " != *" $part "* ]]; then
        echo "dev/test.sh: unknown part '$part'; the parts are: ${all_parts[*]}" >&2
        exit 2
    fi
done
if [ $# -gt 0 ]; then export HSTREAM_TEST_ALL=1; else unset HSTREAM_TEST_ALL; fi

scratch=$(mktemp -d)
# `timeout` passes the signal on to all that it has started.
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
# Every suite adds a line for each of its tests: seconds, suite, name.
export HSTREAM_TEST_TIMES=$scratch/tests
: >"$HSTREAM_TEST_TIMES"
# Names the libraries that `build` has compiled. The Rust code of the guides is compiled against them.
export HSTREAM_CARGO_MESSAGES=$scratch/cargo-messages
PATH=$PATH:$PWD/.setup/bin

# The published wire description is there after setup: a comparison that cannot run is then a failure.
export HSTREAM_PUBLISHED_DESCRIPTOR="$PWD/.setup/published/hstreamdb-api-0.6.1.bin"

full=${HSTREAM_TEST_FULL:-}
[ "$full" != 0 ] || full=""
# For each suite.
limit=${full:+5h}
limit=${limit:-30m}

# What the compiler writes down for the next change costs time, and a run of all tests is no loop of small changes.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# An Erlang VM that has nothing to do would spin on a processor that another suite needs.
export ERL_FLAGS="+sbwt none +sbwtdcpu none +sbwtdio none ${ERL_FLAGS:-}"
# Packages are built as for a release, but not optimised, which takes a third of the time. `quick` and `pip` inherit this.
[ -n "$full" ] || export CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_CODEGEN_UNITS=256

# size FEW MANY: how much of something there is.
size() {
    if [ -n "$full" ]; then echo "$2"; else echo "$1"; fi
}

# suite NAME COMMAND...: adds up the lines `WHAT: P passed, F failed` and `test result: ok. P passed; F failed; ...` (cargo) of
# the output. They begin at the left: cargo-nextest indents its summary and what a failed test has printed.
suite() {
    local name=$1 log=$scratch/$1.log status running shown p f began=$SECONDS
    shift
    printf '\n== %s\n' "$name"
    : >"$log"
    # In the background, where a shell lets programs ignore Ctrl-C; some tests are about it.
    env --default-signal=INT timeout --kill-after=30 "$limit" "$@" >"$log" 2>&1 &
    running=$!
    # Not a pipe: a process that outlives its suite would keep it open.
    tail -n +1 -s 0.2 -f --pid="$running" "$log" &
    shown=$!
    wait "$running"
    status=$?
    wait "$shown"
    [ "$status" != 124 ] || echo "$name: not done after $limit"
    read -r p f < <(sed -nE 's/^([a-zA-Z][^:]*: |test result: [a-zA-Z]+\. )([0-9]+) passed(, ([0-9]+) failed|; ([0-9]+) failed;.*)$/\2 \4\5/p' "$log" |
        awk '{ p += $1; f += $2 } END { print p + 0, f + 0 }')
    [ "$status" = 0 ] || [ "$f" -gt 0 ] || f=1
    [ "$((p + f))" -gt 0 ] || f=1
    echo "$p $f" >>"$scratch/counts"
    printf '%6d s  %s\n' "$((SECONDS - began))" "$name" >>"$scratch/suites"
}

all_languages=raw,rust,python,node,erlang

# Builds everything before the first test, since cargo runs one build at a time. A suite whose code does not compile fails later, by name.
build() {
    local began=$SECONDS
    [ -z "${is_built:-}" ] || return 0
    dev/build.sh -p hstream-server -p hstream-cli -p hstream-source -p hstream-destination -p hstream-conformance \
        -p hstream-examples -p hstreamdb-python -p hstreamdb-node -p hstreamdb-nif \
        --message-format=json-render-diagnostics >"$HSTREAM_CARGO_MESSAGES"
    cargo test -q --locked --no-run
    is_built=1
    printf '%6d s  %s\n' "$((SECONDS - began))" "building" >>"$scratch/suites"
}

# Installs the Python package for the suites that drive it from another program.
install_python() {
    HSTREAM_CONFORMANCE_PYTHON=$(bindings-python/environment.sh)
    export HSTREAM_CONFORMANCE_PYTHON
    # For the tracing scenario.
    "$HSTREAM_CONFORMANCE_PYTHON" -m pip install -q --disable-pip-version-check opentelemetry-sdk
}

# `make test` runs two of these at a time, since one alone leaves the processors partly idle.
sampled_rust_suites() {
    suite rust dev/rust-tests.sh rust
    suite connectors dev/connectors.sh
    suite doctests cargo test -q --locked --doc
    suite jetstream dev/jetstream.sh
    suite helm dev/helm.sh
}

sampled_language_suites() {
    for language in python node erlang; do
        suite "$language" bash "bindings-$language/test.sh"
    done
    install_python
    suite examples examples/test.sh
    suite guides tests/guides/test.sh
    suite values tests/values/test.sh
    suite published tests/compat/python/test.sh
    suite protocol tests/protocol/test.sh
    suite packing python3 -B dev/release/test_packing.py
    suite sql-duckdb tests/sql/test.sh
    suite capture tests/capture/test.sh
    suite conformance target/debug/conformance --languages "$all_languages"
    # Bindings cannot see the store, so the wire and the core are enough.
    suite conformance-jetstream env HSTREAM_TEST_STORE=nats target/debug/conformance --languages raw,rust
    suite failover target/debug/failover --languages rust,python,node,erlang --seconds 25 --faults kill
    suite failover-jetstream target/debug/failover-jetstream --rounds 3
}

sampled() {
    local languages
    build
    : >"$scratch/languages"
    (
        trap 'kill $(jobs -p) 2>/dev/null; exit 130' TERM
        sampled_language_suites
    ) >>"$scratch/languages" 2>&1 &
    languages=$!
    sampled_rust_suites
    tail -n +1 -s 0.2 -f --pid="$languages" "$scratch/languages" &
    wait "$!"
    # The suites that it did not reach would otherwise go uncounted.
    wait "$languages" || echo "0 1" >>"$scratch/counts"
}

client_packages='package(/^hstreamdb/) | package(hstream-cli)'
consumer_simulation='binary(consumer_histories) & test(=simulated_histories_hold)'
sql_tests='package(hstream-query) | binary(sql)'

part_client() {
    build
    suite client env HSTREAM_HISTORY_ROUNDS="$(size 10 50)" dev/rust-tests.sh client -E "($client_packages) - ($consumer_simulation)"
    suite doctests cargo test -q --locked --doc
}

part_consumer_simulation() {
    build
    suite consumer-simulation dev/rust-tests.sh consumer-simulation -E "$consumer_simulation"
}

part_server() {
    build
    suite server dev/rust-tests.sh server -E "not ($client_packages | $sql_tests | package(hstream-sql) | package(hstream-jetstream))"
}

part_sql() {
    build
    suite sql dev/rust-tests.sh sql -E "$sql_tests"
}

# With all their cases, the property tests take longer than the optimisation of this crate and its parser.
part_sql_engine() {
    suite sql-engine dev/rust-tests.sh sql-engine -p hstream-sql \
        --config profile.dev.package.hstream-sql.opt-level=1 --config profile.dev.package.sqlparser.opt-level=1
}

part_sql_comparison() {
    suite sql-duckdb tests/sql/test.sh
}

part_jetstream() {
    build
    suite jetstream-store dev/rust-tests.sh jetstream-store -E 'package(hstream-jetstream)'
    suite jetstream dev/jetstream.sh
    suite failover-jetstream env STORE=nats FAILOVER_ROUNDS="$(size 8 30)" dev/failover.sh
    suite failover-distant-jetstream env STORE=nats FAILOVER_STORE_ROUND_TRIP_MS=20 FAILOVER_ROUNDS="$(size 5 30)" dev/failover.sh
}

part_connectors() {
    build
    suite connectors dev/connectors.sh all
    suite capture tests/capture/test.sh
    # Against MySQL, MariaDB and MinIO.
    suite connector-servers dev/rust-tests.sh connector-servers -E 'package(hstream-source) | package(hstream-destination)' --run-ignored only
}

part_gossip() {
    suite gossip dev/rust-tests.sh gossip -p hstream-cluster --lib --run-ignored only -E "test(/^swim::/) $(size '- test(/::full_size::/)' '')"
}

part_python() {
    suite python bash bindings-python/test.sh
    suite published tests/compat/python/test.sh
    suite protocol tests/protocol/test.sh
    install_python
    suite soak "$HSTREAM_CONFORMANCE_PYTHON" bindings-python/tests/soak.py --cycles "$(size 5000 100000)"
}

part_free_threaded() {
    suite free-threaded bindings-python/free-threaded.sh
}

part_node() {
    suite node bash bindings-node/test.sh
}

part_erlang() {
    suite erlang bash bindings-erlang/test.sh
}

part_conformance() {
    build
    # Also builds the packages of the languages.
    suite failover env FAILOVER_SECONDS="$(size 60 300)" dev/failover.sh
    install_python
    suite examples examples/test.sh
    suite guides tests/guides/test.sh
    suite values tests/values/test.sh
    suite conformance target/debug/conformance --broken --languages "$all_languages"
    suite conformance-jetstream env HSTREAM_TEST_STORE=nats target/debug/conformance --languages "$(size raw,rust "$all_languages")"
    suite conformance-nginx target/debug/conformance --nginx --languages "$(size raw,rust "$all_languages")"
}

part_http() {
    suite openapi dev/openapi.sh
    suite console server-sim/tests/http/browser/test.sh
    suite site dev/site/test.sh
}

part_kubernetes() {
    suite helm dev/helm.sh
    suite helm-api dev/helm-api.sh
    suite alerts dev/alerts.sh
}

part_platforms() {
    suite cross dev/cross.sh
}

part_api() {
    suite released-api dev/released-api.sh
    suite workspace-hack sh -c 'dev/hakari.sh --diff && echo "workspace-hack: 1 passed, 0 failed"'
}

part_upgrade() {
    suite upgrade dev/upgrade.sh
}

# These four follow the manual in a new clone, which writes to this target directory.
manual() {
    suite "$1" python3 dev/manual "$1"
    is_built=""
}

part_readme() { manual readme; }
part_quickstarts() { manual quickstarts; }
part_installs() { manual installs; }
part_release() {
    suite packing python3 -B dev/release/test_packing.py
    manual release
}

[ $# -gt 0 ] || sampled
for part in "${parts[@]}"; do
    began=$SECONDS
    "part_$part"
    printf '%6d s  %s\n' "$((SECONDS - began))" "$part" >>"$scratch/parts"
done

if [ $# -gt 0 ]; then
    printf '\nTime per part\n'
    cat "$scratch/parts"
fi
printf '\nTime per suite\n'
sort -rn "$scratch/suites"
printf '\nThe slowest tests\n'
sort -rn "$HSTREAM_TEST_TIMES" | head -n 10 | awk -F'\t' '{ printf "%8.1f s  %s: %s\n", $1, $2, $3 }'
read -r passed failed < <(awk '{ p += $1; f += $2 } END { print p + 0, f + 0 }' "$scratch/counts")
printf '\n%s passed, %s failed\n' "$passed" "$failed"
[ "$failed" = 0 ]
