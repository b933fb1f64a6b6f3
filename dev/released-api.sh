#!/usr/bin/env bash
# Checks that this tree still has the public Rust API of each release, by comparing rustdoc's JSON output. Accepted breaks are
# listed in dev/released-api/allowed.txt. cargo-semver-checks does not follow re-exports across crates, which the server relies on.
#
# It also checks the additions since the newest release: the server's internals must be hidden, and public types must be able to grow.
#
# The JSON of a release is generated once per compiler version, below .setup/released/.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=dev/releases.sh
source dev/releases.sh

target=${CARGO_TARGET_DIR:-$PWD/target}
compiler=$(rustc --version | cut -d ' ' -f 2)
export RUSTDOC=$PWD/dev/released-api/rustdoc.sh
export RUSTDOCFLAGS="-Z unstable-options --output-format json --document-hidden-items --cap-lints allow"

# published_libraries: reads the output of `cargo metadata` and prints the libraries that `make dist` publishes.
published_libraries() {
    python3 -c '
import json, sys
for package in json.load(sys.stdin)["packages"]:
    is_library = any(target["kind"] == ["lib"] for target in package["targets"])
    if is_library and package["name"] not in ("hstream-conformance", "hstream-testkit", "workspace-hack"):
        print(package["name"])'
}

# document FOLDER CARGO...: writes one JSON file per published library to the folder. CARGO is the command that runs cargo.
document() {
    local folder=$1 metadata packages package selection=()
    shift
    metadata=$("$@" metadata --locked --no-deps --format-version 1)
    packages=$(published_libraries <<<"$metadata")
    # Selects the same features of dependencies as `cargo clippy`, so that they are not checked again.
    if grep -q '"name":"workspace-hack"' <<<"$metadata"; then selection=(-p workspace-hack); fi
    for package in $packages; do selection+=(-p "$package"); done
    "$@" doc --locked --no-deps --lib "${selection[@]}"
    rm -rf "$folder" "$folder.new"
    mkdir -p "$folder.new"
    for package in $packages; do mv "$target/doc/${package//-/_}.json" "$folder.new"; done
    mv "$folder.new" "$folder"
}

python3 -B -m unittest discover -s dev/released-api

released=()
for release in "${releases[@]}"; do
    folder=.setup/released/$release/api-$compiler
    [ -d "$folder" ] || document "$folder" cargo_in "$release"
    released+=("$release=$folder")
done
document "$target/released-api" cargo
python3 -B dev/released-api "$target/released-api" "${released[@]}"
