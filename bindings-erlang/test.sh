#!/usr/bin/env bash
# Builds the NIF and runs the tests. The last line is `erlang: N passed, N failed`. HSTREAM_TEST_ALL adds the slow
# checks: many random runs, dialyzer, and use as a dependency.
set -uo pipefail
cd "$(dirname "$0")" || exit 1
root=$(cd .. && pwd)
if [ -z "${HSTREAM_SERVER_BINARY:-}" ]; then
    "$root/dev/build.sh" -q -p hstream-server || exit 1
    export HSTREAM_SERVER_BINARY="$root/target/debug/hstream-server"
fi
export PATH="$PATH:$root/.setup/bin" HSTREAMDB_PROFILE=${HSTREAMDB_PROFILE:-dev}
out=$(mktemp)
trap 'rm -f "$out"' EXIT
passed=0
failed=0

# One check that either passes or fails.
check() {
    local title=$1
    shift
    if "$@" >"$out" 2>&1; then
        passed=$((passed + 1))
        echo "$title: ok"
    else
        failed=$((failed + 1))
        cat "$out"
        echo "$title: failed"
    fi
}

# Prints the last number that a pattern matches in the output.
number() {
    sed -nE "s/.*$1.*/\\1/p" "$out" | tail -n 1
}

# Runs a suite that reports its own counts.
tests() {
    "$@" 2>&1 | tee "$out"
    local status=${PIPESTATUS[0]} good bad
    good=$(number 'Passed:? ([0-9]+)')
    good=${good:-$(number 'All ([0-9]+) tests passed')}
    bad=$(number 'Failed:? ([0-9]+)')
    [ "$status" = 0 ] || [ "${bad:-0}" -gt 0 ] || bad=1
    passed=$((passed + ${good:-0}))
    failed=$((failed + ${bad:-0}))
}

check "warnings and cross references" rebar3 as strict xref
# The same build as users run. The conformance tests use its output.
check "the application" rebar3 compile
tests rebar3 eunit --verbose
if [ -n "${HSTREAM_TEST_TIMES:-}" ]; then
    # Parses `module: -function- (title)...[0.018 s] ok`. Failed tests and those under a millisecond have no time.
    sed -nE 's/^ *[a-z_]+: (.*)\.\.\.\[([0-9.]+) s\] ok$/\2\terlang\t\1/p; s/^ *[a-z_]+: (.*)\.\.\.(ok|\*failed\*)$/0.000\terlang\t\1/p' "$out" |
        sed -E 's/\t-[^(]* \((.*)\)$/\t\1/' >>"$HSTREAM_TEST_TIMES"
fi
tests rebar3 ct
check "the order service" env ERL_LIBS="$PWD/_build/default/lib" escript "$root/examples/erlang/orders_test.escript"
check "reference" rebar3 edoc
# Reuses the library that was built for the tests.
check "as a dependency" env HSTREAMDB_NIF_PATH="${HSTREAMDB_NIF_PATH:-$PWD/hstreamdb_erl/priv}" ./dependency.sh
[ -z "${HSTREAM_TEST_ALL:-}" ] || check "types" rebar3 dialyzer
echo "erlang: $passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
