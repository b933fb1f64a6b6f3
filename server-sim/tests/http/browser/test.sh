#!/usr/bin/env bash
# The console page in Chromium. Ends with a line `console: P passed, F failed`.
set -uo pipefail
cd "$(dirname "$0")" || exit 1
CHROMIUM=${CHROMIUM:-$(command -v chromium || command -v chromium-browser || command -v google-chrome)} || {
    echo "console: there is no Chromium; install the Debian package chromium, or name the program in CHROMIUM" >&2
    exit 1
}
export CHROMIUM
[ -d node_modules/playwright-core ] || npm ci --no-audit --no-fund --loglevel=error || exit 1
out=$(mktemp)
trap 'rm -f "$out"' EXIT
node --test --test-timeout=300000 --test-reporter=spec --test-reporter-destination=stdout \
    --test-reporter=tap --test-reporter-destination="$out" page.test.mjs actions.test.mjs queues.test.mjs proxy.test.mjs
status=$?
count() { sed -n "s/^# $1 \([0-9][0-9]*\)$/\1/p" "$out" | tail -n 1; }
passed=$(count pass)
failed=$(($(count fail) + $(count cancelled)))
[ "$status" = 0 ] || [ "$failed" -gt 0 ] || failed=1
echo "console: ${passed:-0} passed, $failed failed"
[ "$failed" = 0 ]
