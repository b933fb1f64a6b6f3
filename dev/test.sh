#!/usr/bin/env bash
# Runs the tests of all languages, tells what took longest and ends with one line `N passed, N failed`.
#
# With HSTREAM_TEST_ALL=1 (`make test-all`) nothing is sampled, and what takes minutes runs, too: kills and pauses, many more histories,
# a soak of the Python package, what the pages tell newcomers, and earlier releases beside this one. HSTREAM_TEST_FULL=1 beside it chooses
# the sizes that take hours.
#
# A suite that ends badly without saying how many tests failed counts as one failure, and so does one that is not done in time.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
if [ "$(uname -s)" != Linux ]; then
    echo "dev/test.sh: the tests need Linux; on this system, make demo checks the server and all clients" >&2
    exit 2
fi
scratch=$(mktemp -d)
# `timeout` passes the signal on to all that it has started.
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$scratch"' EXIT
trap 'exit 130' INT TERM
# Every suite adds a line for each of its tests: seconds, suite, name.
export HSTREAM_TEST_TIMES=$scratch/tests
: >"$HSTREAM_TEST_TIMES"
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
# Packages are built as for a release, but not optimised, which takes a third of the time.
[ -n "$full" ] || export CARGO_PROFILE_RELEASE_OPT_LEVEL=0 CARGO_PROFILE_RELEASE_CODEGEN_UNITS=256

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

# What the pages tell newcomers is tried on a clone of its own, in the time that the other suites leave.
if [ -n "${HSTREAM_TEST_ALL:-}" ]; then
    nice -n 19 timeout --kill-after=30 5h python3 dev/manual >"$scratch/manual" 2>&1 &
    manual=$!
fi

# These share the report of cargo-nextest, and so run one after the other.
rust_suites() {
    suite rust dev/rust-tests.sh rust
    suite destination dev/rust-tests.sh destination -p hstream-destination
    # Published connectors: one of each direction, all in `make test-all`.
    suite connectors dev/connectors.sh ${HSTREAM_TEST_ALL:+all}
    suite "examples in the documentation" cargo test -q --locked --doc
    # The same server on a replicated store.
    suite jetstream dev/jetstream.sh
    suite helm dev/helm.sh
}

# These share the packages that they build.
language_suites() {
    for language in python node erlang; do
        suite "$language" bash "bindings-$language/test.sh"
    done
    HSTREAM_CONFORMANCE_PYTHON=$(bindings-python/environment.sh)
    export HSTREAM_CONFORMANCE_PYTHON
    # The published Python client, unmodified, and mixed with ours.
    suite published tests/compat/python/test.sh
}

# Every language against the same scenarios, and kills under load, briefly.
brief_suites() {
    suite conformance target/debug/conformance --languages "$all"
    # The store is the server's business: the wire and the core see all of it.
    suite conformance-jetstream env HSTREAM_TEST_STORE=nats target/debug/conformance --languages raw,rust
    suite failover target/debug/failover --languages rust,python,node,erlang --seconds 25 --faults kill
    suite failover-jetstream target/debug/failover-jetstream --rounds 3
}

# All is built before the first test: cargo lets one build run at a time. What fails to build fails again below, with its name.
began=$SECONDS
dev/build.sh -p hstream-server -p hstream-cli -p hstream-destination -p hstream-conformance \
    -p hstreamdb-python -p hstreamdb-node -p hstreamdb-nif
cargo test -q --locked --no-run
cargo test -q --locked --no-run -p hstream-destination
printf '%6d s  %s\n' "$((SECONDS - began))" "building" >>"$scratch/suites"

all=raw,rust,python,node,erlang
if [ -z "${HSTREAM_TEST_ALL:-}" ]; then
    # Two suites at a time, since each leaves a part of the processors idle. The output of the second kind is shown after the first.
    : >"$scratch/beside"
    (
        trap 'kill $(jobs -p) 2>/dev/null; exit 130' TERM
        language_suites
        brief_suites
    ) >>"$scratch/beside" 2>&1 &
    beside=$!
    rust_suites
    tail -n +1 -s 0.2 -f --pid="$beside" "$scratch/beside" &
    wait "$!"
    # What it had not come to would otherwise go uncounted.
    wait "$beside" || echo "0 1" >>"$scratch/counts"
else
    rust_suites
    language_suites
    suite conformance target/debug/conformance --broken --languages "$all"
    suite conformance-jetstream env HSTREAM_TEST_STORE=nats target/debug/conformance --languages "$(size raw,rust "$all")"
    suite failover env FAILOVER_SECONDS="$(size 60 300)" dev/failover.sh
    suite failover-jetstream env STORE=nats FAILOVER_ROUNDS="$(size 8 30)" dev/failover.sh
    suite histories env HSTREAM_HISTORY_ROUNDS="$(size 10 50)" dev/rust-tests.sh histories -p hstreamdb --test histories
    # The REST calls against their OpenAPI document.
    suite openapi dev/openapi.sh
    # The chart's upgrade checks and its CronJob, against a real Kubernetes API server.
    suite helm-api dev/helm-api.sh
    # Compiles for macOS and Windows.
    suite cross dev/cross.sh
    suite console server-sim/tests/http/browser/test.sh
    suite "large clusters" dev/rust-tests.sh swim -p hstream-cluster --lib --run-ignored only \
        -E "test(/^swim::/) $(size '- test(/128_nodes/)' '')"
    suite soak "$HSTREAM_CONFORMANCE_PYTHON" bindings-python/tests/soak.py --cycles "$(size 5000 100000)"
    # Builds other versions of the same programs in the same target directory.
    suite upgrade dev/upgrade.sh
    # Its lines say how many commands failed.
    suite manual tail -n +1 -f --pid="$manual" "$scratch/manual"
fi

printf '\nTime per suite\n'
sort -rn "$scratch/suites"
printf '\nThe slowest tests\n'
sort -rn "$HSTREAM_TEST_TIMES" | head -n 10 | awk -F'\t' '{ printf "%8.1f s  %s: %s\n", $1, $2, $3 }'
read -r passed failed < <(awk '{ p += $1; f += $2 } END { print p + 0, f + 0 }' "$scratch/counts")
printf '\n%s passed, %s failed\n' "$passed" "$failed"
[ "$failed" = 0 ]
