#!/usr/bin/env bash
# Tests the package that install.sh has built. The last line is `node: N passed, N failed, N skipped`.
#
#   test.sh                     the files in test/
#   test.sh system              the files in test/system/: web frameworks, and the memory of a process
#   test.sh FILE...             only these files, relative to this folder
#   HSTREAM_TEST_ALL=1 test.sh  both folders and test-package/: installs, bundlers, Jest, Bun and Deno
set -uo pipefail
cd "$(dirname "$0")" || exit 1
export HSTREAM_SERVER_BINARY=${HSTREAM_SERVER_BINARY:-${CARGO_TARGET_DIR:-$PWD/../target}/debug/hstream-server}
case ${1:-} in
'')
    files=(test/*.test.mjs)
    [ -z "${HSTREAM_TEST_ALL:-}" ] || files+=(test/system/*.test.mjs test-package/*.test.mjs)
    ;;
system) files=(test/system/*.test.mjs) ;;
*) files=("$@") ;;
esac
timeout=$(node -e 'import("./test/deadlines.mjs").then(({ FILE_MS }) => console.log(String(FILE_MS)))')

out=$(mktemp)
trap 'rm -f "$out"' EXIT
# The totals are read from the file; the run itself is shown as it goes.
node --test --test-timeout="$timeout" --test-concurrency="$(nproc)" --test-reporter=spec --test-reporter-destination=stdout \
    --test-reporter=tap --test-reporter-destination="$out" "${files[@]}"
status=$?
if [ -n "${HSTREAM_TEST_TIMES:-}" ]; then
    awk '/^ *(not )?ok [0-9]+ - / { name = $0; sub(/^ *(not )?ok [0-9]+ - /, "", name) }
        /^ *duration_ms: / { seconds = $2 / 1000 }
        /^ *type: .suite/ { name = "" }
        /^ *\.\.\.$/ && name != "" { printf "%.3f\tnode\t%s\n", seconds, name; name = "" }' "$out" >>"$HSTREAM_TEST_TIMES"
fi
awk -v status="$status" '/^# [a-z]+ [0-9]+$/ { count[$2] = $3 }
    END {
        failed = count["fail"] + count["cancelled"]
        # A crash or an empty run is a failure, too.
        if (!failed && (status || !count["pass"])) failed = 1
        printf "node: %d passed, %d failed, %d skipped\n", count["pass"], failed, count["skipped"] + count["todo"]
        exit (failed > 0)
    }' "$out"
