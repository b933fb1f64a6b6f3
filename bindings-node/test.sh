#!/bin/sh
# Installs, builds and tests the Node package. Last line: "node: N passed, N failed"; non-zero when something failed.
# HSTREAM_TEST_ALL=1 also builds the release library and the webpack and Next.js programs.
set -u
cd "$(dirname "$0")" || exit 1

fail() {
    echo "node: $1" >&2
    echo "node: 0 passed, 1 failed"
    exit 1
}

# npm writes the second file after it has installed the packages in the first.
if [ -n "$(find package-lock.json -newer node_modules/.package-lock.json 2>&1)" ]; then
    npm ci --no-audit --no-fund --loglevel=error || fail "npm ci failed"
fi
node build.mjs || fail "the build failed"
[ -n "${HSTREAM_SERVER_BINARY:-}" ] || ../dev/build.sh -p hstream-server || fail "the server does not build"
timeout=120000
if [ -n "${HSTREAM_TEST_ALL:-}" ]; then
    timeout=600000
    node npm/library.mjs linux-x64-gnu || fail "the library for publishing does not build"
    (cd test-package/bundlers && npm ci --no-audit --no-fund --loglevel=error) || fail "the bundlers cannot be installed"
fi

passed=0
failed=0
began=$(date +%s%3N)
if node node_modules/typescript/bin/tsc -p test; then
    passed=1
else
    echo "node: the declarations do not fit test/usage.ts" >&2
    failed=1
fi
if [ -n "${HSTREAM_TEST_TIMES:-}" ]; then
    took=$(($(date +%s%3N) - began))
    printf '%d.%03d\tnode\tdeclarations\n' $((took / 1000)) $((took % 1000)) >>"$HSTREAM_TEST_TIMES"
fi

out=$(mktemp)
trap 'rm -f "$out"' EXIT
# The reporter's totals are read from the file; the run itself is shown as it goes.
node --test --test-timeout="$timeout" --test-reporter=spec --test-reporter-destination=stdout \
    --test-reporter=tap --test-reporter-destination="$out" test/*.test.mjs test-package/*.test.mjs
status=$?
if [ -n "${HSTREAM_TEST_TIMES:-}" ]; then
    awk '/^ *(not )?ok [0-9]+ - / { name = $0; sub(/^ *(not )?ok [0-9]+ - /, "", name) }
        /^ *duration_ms: / { seconds = $2 / 1000 }
        /^ *type: .suite/ { name = "" }
        /^ *\.\.\.$/ && name != "" { printf "%.3f\tnode\t%s\n", seconds, name; name = "" }' "$out" >>"$HSTREAM_TEST_TIMES"
fi
count() { sed -n "s/^# $1 \([0-9][0-9]*\)$/\1/p" "$out" | tail -n 1; }
ok=$(count pass)
bad=$(count fail)
cancelled=$(count cancelled)
if [ -z "$ok" ] || [ -z "$bad" ]; then
    ok=0
    bad=1
fi
passed=$((passed + ok))
failed=$((failed + bad + ${cancelled:-0}))
# A run that failed without a failed test (a crash) still is a failure.
if [ "$status" -ne 0 ] && [ "$failed" -eq 0 ]; then
    failed=1
fi
echo "node: $passed passed, $failed failed"
[ "$failed" -eq 0 ]
