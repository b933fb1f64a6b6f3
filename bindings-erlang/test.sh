#!/usr/bin/env bash
# Runs the tests that install.sh has compiled. The last line is `erlang: N passed, N failed, N skipped`.
#
#   test.sh                     the modules in test/, and the order service
#   test.sh system              the modules in test/system/
#   test.sh MODULE...           only these modules
#   HSTREAM_TEST_ALL=1 test.sh  all modules with more seeds, use as a dependency, and Dialyzer
set -uo pipefail
cd "$(dirname "$0")" || exit 1
root=$(cd .. && pwd)
export HSTREAM_SERVER_BINARY=${HSTREAM_SERVER_BINARY:-${CARGO_TARGET_DIR:-$root/target}/debug/hstream-server}
export ERL_LIBS=$PWD/_build/default/lib ERL_CRASH_DUMP_SECONDS=0
# Idle schedulers would spin, and take the CPU from the other tests.
export ERL_FLAGS="+sbwt none +sbwtdcpu none +sbwtdio none ${ERL_FLAGS:-}"
logs=$(mktemp -d)
trap 'rm -rf "$logs"' EXIT
passed=0 failed=0 skipped=0
# The modules spend most of their time waiting for timers.
jobs=$((2 * $(nproc)))

# check TITLE COMMAND...: one test that passes if the command succeeds.
check() {
    local title=$1
    shift
    if "$@" >"$logs/check" 2>&1; then
        passed=$((passed + 1))
        echo "$title: ok"
    else
        failed=$((failed + 1))
        cat "$logs/check"
        echo "$title: failed"
    fi
}

# eunit JOBS MODULE...: runs each module in its own VM, because tests change the logger and restart the application.
eunit() {
    local jobs=$1 module good bad omitted
    shift
    # shellcheck disable=SC2016
    basename -s .erl "$@" | xargs -P "$jobs" -n 1 sh -c \
        'erl -noinput -pa _build/tests -run hstreamdb_test_runner main "$1" "$0/$1.counts" >"$0/$1" 2>&1' "$logs"
    for module in $(basename -s .erl "$@"); do
        # A VM that crashes writes no counts.
        read -r good bad omitted 2>/dev/null <"$logs/$module.counts" || good=0 bad=1 omitted=0
        [ "$bad" = 0 ] || cat "$logs/$module"
        echo "$module: $good of $((good + bad + omitted)) ok"
        passed=$((passed + good)) failed=$((failed + bad)) skipped=$((skipped + omitted))
    done
}

# Runs a command that uses rebar3, with the native library that install.sh has built.
with_rebar3() {
    env -u ERL_LIBS PATH="$root/.setup/bin:$PATH" HSTREAMDB_NIF_PATH="${HSTREAMDB_NIF_PATH:-$PWD/hstreamdb_erl/priv}" "$@"
}

case ${1:-} in
'')
    eunit "$jobs" test/*_tests.erl
    check "the order service" escript "$root/examples/erlang/orders_test.escript"
    if [ -n "${HSTREAM_TEST_ALL:-}" ]; then
        eunit 1 test/system/*_tests.erl
        check "as a dependency" with_rebar3 ./dependency.sh
        if command -v mix >/dev/null; then
            check "from Elixir" with_rebar3 example/test.sh
        else
            skipped=$((skipped + 1))
            echo "from Elixir: skipped, because mix is not installed"
        fi
        check "types" with_rebar3 REBAR_BASE_DIR=_build/dialyzer rebar3 dialyzer
    fi
    ;;
system) eunit 1 test/system/*_tests.erl ;;
*) eunit "$jobs" "$@" ;;
esac
# A summary may show only the last lines.
grep -rh -A 6 -e '\*failed\*' -e '\*timed out\*' "$logs"
echo "erlang: $passed passed, $failed failed, $skipped skipped"
[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
