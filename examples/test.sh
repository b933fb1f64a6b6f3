#!/usr/bin/env bash
# Runs the five programs of each language against a real server and compares their output with expected.txt.
# `test.sh python rust` selects languages. The last line is `examples: N passed, N failed`.
#
# It builds nothing: dev/test.sh builds the server, the Rust programs and the three packages first.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
languages=("$@")
[ $# -gt 0 ] || languages=(python node erlang rust)
export HSTREAM_SERVER_BINARY=${HSTREAM_SERVER_BINARY:-$PWD/target/debug/hstream-server}
export ERL_LIBS=$PWD/bindings-erlang/_build/default/lib
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# run LANGUAGE PROGRAM
run() {
    local command
    case $1 in
    python) command=(.setup/python/bin/python "examples/python/$2.py") ;;
    # Node resolves `hstreamdb` to bindings-node through the repository's package.json.
    node) command=(node "examples/node/$2.mjs") ;;
    erlang) command=(escript "examples/erlang/$2.escript") ;;
    rust) command=("target/debug/$2") ;;
    *) command=(false) ;;
    esac
    timeout --foreground 60 "${command[@]}" </dev/null
}

# check LANGUAGE PROGRAM [NOTE]: prints `ok NAME`, or `failed NAME` with the difference and the program's stderr.
check() {
    local name="$1 $2${3:+ $3}" out=$scratch/$1.out err=$scratch/$1.err began=${EPOCHREALTIME/./} status took
    run "$1" "$2" >"$out" 2>"$err"
    status=$?
    took=$((${EPOCHREALTIME/./} - began))
    [ -z "${HSTREAM_TEST_TIMES:-}" ] ||
        printf '%d.%03d\texamples\t%s\n' $((took / 1000000)) $((took / 1000 % 1000)) "$name" >>"$HSTREAM_TEST_TIMES"
    if sed -n "/^\$ $2\$/,/^\$/p" examples/expected.txt | sed '1d; /^$/d' | diff - "$out" >>"$err" && [ "$status" = 0 ]; then
        echo "ok $name"
    else
        echo "failed $name (exit status $status)"
        sed 's/^/    /' "$err"
    fi
}

# Each language has its own server, which exits when the subshell closes its stdin.
check_language() (
    coproc server { exec "$HSTREAM_SERVER_BINARY" --for-tests; }
    url=""
    while read -r name value && [ "$name" != ok ]; do
        [ "$name" != url ] || url=$value
    done <&"${server[0]}"
    if [ -z "$url" ]; then
        echo "failed $1: the server did not start"
        exit
    fi
    export HSTREAM_URL=$url
    for program in produce consume replay query testing; do
        check "$1" "$program"
    done
    # These two find the stream and the subscription of their first run.
    check "$1" produce again
    check "$1" consume again
)

for language in "${languages[@]}"; do
    check_language "$language" >"$scratch/$language.log" &
done
wait
cat "$scratch"/*.log | tee "$scratch/results"
passed=$(grep -c '^ok ' "$scratch/results")
# Each language has seven checks. A check that did not run counts as failed.
failed=$((7 * ${#languages[@]} - passed))
echo "examples: $passed passed, $failed failed"
[ "$failed" = 0 ]
