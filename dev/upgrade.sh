#!/usr/bin/env bash
# Runs the preceding release beside this tree: its nodes in one cluster with new ones, and then dev/released-programs.sh.
#
# The release is built once, below .setup/. An argument selects the tests of nodes whose names contain it, and omits the
# programs. The last line is `upgrade: N passed, N failed`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=dev/releases.sh
source dev/releases.sh
passed=0 failed=0

# Builds the tests of nodes, and prints the name and the program of each.
list_tests() {
    local program
    cargo test --locked --no-run --message-format json-render-diagnostics --test processes |
        sed -nE 's/.*"executable":"([^"]*\/deps\/[^"]*)".*/\1/p' |
        while read -r program; do
            "$program" --list --format terse | sed -n "s|^\(upgrade::.*\): test\$|\1 $program|p" || exit 1
        done
}

# The new server runs the connectors in its folder, which `cargo test` does not build.
dev/build.sh -p hstream-source -p hstream-destination || exit 1
tests=$(list_tests | grep -e "^[^ ]*${1:-}") || {
    echo "upgrade: no tests were found" >&2
    exit 1
}
old=$(programs_of "$preceding") || exit 1
while read -r name program; do
    if output=$(cd server-sim && HSTREAM_OLD_SERVER=$old/hstream-server "$program" --include-ignored --exact "$name" 2>&1 </dev/null); then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        echo "$output"
    fi
done <<<"$tests"
if [ $# = 0 ]; then
    if dev/released-programs.sh; then passed=$((passed + 1)); else failed=$((failed + 1)); fi
fi
echo "upgrade: $passed passed, $failed failed"
[ "$failed" = 0 ]
