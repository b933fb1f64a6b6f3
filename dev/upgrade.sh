#!/usr/bin/env bash
# Runs the releases beside this tree. Nodes of the preceding release serve in one cluster with new ones, and older nodes are refused.
# The data of every release opens on both stores, and its programs run with the packages and the server of today.
#
# Each older server is built once, below .setup/, with the dependencies that the workspace has built already. HSTREAM_OLD_SERVER names
# one instead; then only its nodes are tested. An argument selects the tests of nodes whose names contain it.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=dev/releases.sh
source dev/releases.sh
passed=0 failed=0 skipped=0

# build_program RELEASE CRATE PACKAGE PROGRAM: builds a program of the release, once.
build_program() {
    local release=$1 crate=$2 package=$3 built=.setup/released/$1/$4 name=$4-$1 source manifest shared=()
    [ ! -x "$built" ] || return 0
    source=$(source_of "$release") || return 1
    manifest=$source/$crate/Cargo.toml
    # Selects the features with which the dependencies are built already.
    [ ! -d "$source/dev/workspace-hack" ] || shared=(-p workspace-hack)
    # Another name, because this workspace's own program is beside it.
    grep -q "$name" "$manifest" || printf '\n[[bin]]\nname = "%s"\npath = "src/main.rs"\n' "$name" >>"$manifest"
    cargo_in "$release" build --locked -p "$package" "${shared[@]}" --bin "$name" >&2 || return 1
    mv "${CARGO_TARGET_DIR:-target}/debug/$name" "$built"
}

# server_of RELEASE: builds it with its included connectors, and prints where it is.
server_of() {
    local source crate=server-sim package=hstream-server connector
    source=$(source_of "$1") || return 1
    # In bcdba41e, the program with SQL belongs to another package.
    [ ! -f "$source/sql/src/main.rs" ] || crate=sql package=hstream-sql
    build_program "$1" "$crate" "$package" hstream-server || return 1
    if [ -d "$source/server-sim/crates/source" ]; then
        for connector in source destination; do
            build_program "$1" "server-sim/crates/$connector" "hstream-$connector" "hstream-$connector" || return 1
        done
    fi
    echo "$PWD/.setup/released/$1/hstream-server"
}

# Builds the tests of nodes, and prints the name and the program of each.
list_tests() {
    local program
    cargo test --locked --no-run --message-format json-render-diagnostics --test processes |
        sed -nE 's/.*"executable":"([^"]*\/deps\/[^"]*)".*/\1/p' |
        while read -r program; do
            "$program" --list --format terse | sed -n "s|^\(upgrade::.*\): test\$|\1 $program|p" || exit 1
        done
}

# nodes OLD-SERVER: runs each test in its own process, which exits with 77 if the test does not apply to this server.
nodes() {
    local name program output
    while read -r name program; do
        output=$(cd server-sim && HSTREAM_OLD_SERVER=$1 "$program" --include-ignored --nocapture --exact "$name" 2>&1 </dev/null)
        case $? in
        0) passed=$((passed + 1)) ;;
        77)
            skipped=$((skipped + 1))
            echo "$name is skipped: ${output##*skipped: }"
            ;;
        *)
            failed=$((failed + 1))
            echo "$output"
            ;;
        esac
    done <<<"$tests"
}

finish() {
    echo "upgrade: $passed passed, $failed failed, $skipped skipped"
    exit $((failed > 0))
}

# The new server runs the connectors in its folder, which `cargo test` does not build.
dev/build.sh -p hstream-source -p hstream-destination || exit 1
tests=$(list_tests | grep -e "^[^ ]*${1:-}") || {
    echo "upgrade: no tests were found" >&2
    exit 1
}
if [ -n "${HSTREAM_OLD_SERVER:-}" ]; then
    nodes "$HSTREAM_OLD_SERVER"
    finish
fi
for release in "${releases[@]}"; do
    echo "upgrade: nodes of $release"
    server=$(server_of "$release") && nodes "$server" || failed=$((failed + 1))
done
# The first release had no pages with programs.
for release in "${releases[@]:1}"; do
    echo "upgrade: programs of $release"
    dev/released-programs.sh "$release" && passed=$((passed + 1)) || failed=$((failed + 1))
done
finish
