#!/usr/bin/env bash
# rust-tests.sh SUITE ARGUMENT...: runs cargo-nextest (`.config/nextest.toml`) with the arguments. The last line is `SUITE: N
# passed, N failed`. Test durations go to the file named by HSTREAM_TEST_TIMES.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
suite=$1
shift
profile=${HSTREAM_TEST_ALL:+all}
profile=${profile:-default}
report=target/nextest/$profile/junit.xml
rm -f "$report"
.setup/py/bin/cargo-nextest nextest run --locked --profile "$profile" "$@"
status=$?
python3 dev/junit.py "$report" "$suite" || exit 1
exit "$status"
