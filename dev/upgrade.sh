#!/usr/bin/env bash
# Runs what was released beside this tree: nodes of each release serve in one cluster with new ones and leave their data directories to
# them, and the programs that the releases came with run with the packages and the server of today.
#
# Each older server is built once, below .setup/, with the dependencies that the workspace has built already. HSTREAM_OLD_SERVER names
# one instead; then only its nodes are tested. Arguments go to the tests of nodes.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1

# shellcheck source=dev/releases.sh
source dev/releases.sh
failed=0

# server_of RELEASE: builds it, and prints where it is.
server_of() {
    local folder=$PWD/.setup/released/$1 source target name=hstream-server-$1 crate=server-sim package=hstream-server
    local server=$folder/hstream-server
    if [ ! -x "$server" ]; then
        source=$(source_of "$1") || return 1
        target=${CARGO_TARGET_DIR:-$PWD/target}
        # In bcdba41e, the program with SQL belongs to another package.
        [ ! -f "$source/sql/src/main.rs" ] || crate=sql package=hstream-sql
        # Another name, because this workspace's own server is beside it.
        grep -q "$name" "$source/$crate/Cargo.toml" ||
            printf '\n[[bin]]\nname = "%s"\npath = "src/main.rs"\n' "$name" >>"$source/$crate/Cargo.toml"
        cargo_in "$1" build --locked -p "$package" --bin "$name" >&2 || return 1
        mv "$target/debug/$name" "$server"
    fi
    echo "$server"
}

# nodes OLD-SERVER ARGUMENT...: the tests of nodes beside those of this server.
nodes() {
    local server=$1
    shift
    HSTREAM_OLD_SERVER=$server cargo test --locked -p hstream-server --test cluster_upgrade -- --nocapture "$@"
}

if [ -n "${HSTREAM_OLD_SERVER:-}" ]; then
    nodes "$HSTREAM_OLD_SERVER" "$@"
    exit
fi
for release in "${releases[@]}"; do
    echo "upgrade: nodes of $release"
    server=$(server_of "$release") && nodes "$server" "$@" || failed=1
done
# The first release had no pages with programs.
for release in "${releases[@]:1}"; do
    echo "upgrade: programs of $release"
    source=$(source_of "$release") && dev/released-programs.sh "$source" || failed=1
done
exit "$failed"
