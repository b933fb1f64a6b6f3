#!/usr/bin/env bash
# rust-tests.sh SUITE FILTER [ARGUMENT...]: runs the Rust tests that a cargo-nextest filter selects, including ignored ones. The last
# line is `SUITE: N passed, N failed, N skipped`. Test durations go to the file named by HSTREAM_TEST_TIMES.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
suite=$1
# A module named `helper` has child processes of other tests, and writers of fixtures.
filter="($2) - test(/(^|::)helper::/)"
shift 2
profile=${HSTREAM_TEST_ALL:+all}
profile=${NEXTEST_PROFILE:-${profile:-default}}
export PROPTEST_RNG_SEED=${HSTREAM_TEST_SEED:-1}
# About half of a test's time is spent waiting.
export NEXTEST_TEST_THREADS=${NEXTEST_TEST_THREADS:-$((2 * $(nproc)))}

nextest() {
    .setup/py/bin/cargo-nextest nextest "$1" --locked --profile "$profile" --run-ignored all "${@:2}"
}

skipped=0
if ! unshare --net --mount true 2>/dev/null; then
    privileged='test(/(^|::)privileged::/)'
    skipped=$(nextest list --message-format oneline -E "($filter) & $privileged" "$@" | wc -l)
    [ "$skipped" = 0 ] || echo "Skipping $skipped tests that need root and namespaces."
    filter="$filter - $privileged"
fi

report=target/nextest/$profile/junit.xml
rm -f "$report"
nextest run -E "$filter" "$@"
status=$?
python3 dev/junit.py "$report" "$suite" "$skipped" || exit 1

# A test that passes alone is flaky, which is a fault too. So this only tells the reader which kind to look for.
if [ "$status" != 0 ] && [ -n "${CI:-}" ]; then
    echo "Repeating the failed tests alone."
    nextest run --test-threads 1 --status-level pass --failure-output never -E "$(python3 dev/junit.py "$report" --failed)" "$@"
fi
exit "$status"
