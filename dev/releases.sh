# The released commits and their sources. Scripts source this file from the root of the repository.
# shellcheck shell=bash

# Oldest first. Only the last is built; tests/stored_data has the data of all.
releases=(7406fa8 c9aebe4 bcdba41e ecff041c 5a2b5207 019767ee 8c742589 384fa655b)
# shellcheck disable=SC2034
preceding=${releases[-1]}

# source_of RELEASE: extracts the release below .setup/, once, and prints the folder.
source_of() {
    local source=.setup/released/$1/source
    if [ ! -d "$source" ]; then
        git cat-file -e "$1^{commit}" 2>/dev/null || {
            echo "$0: the released commit $1 is not in this clone; fetch it" >&2
            return 1
        }
        rm -rf "$source.new"
        mkdir -p "$source.new"
        git archive "$1" | tar -x -C "$source.new" && mv "$source.new" "$source" || return 1
    fi
    echo "$PWD/$source"
}

# cargo_in RELEASE ARGUMENT...: runs cargo in the source of the release, with the target directory of this tree.
cargo_in() {
    local source wrapper=$PWD/.setup/released/$1/env target=${CARGO_TARGET_DIR:-$PWD/target}
    source=$(source_of "$1") || return 1
    shift
    # Cargo treats crates with the same manifests and relative paths as identical, and would link this tree's code into the
    # release. The path of a workspace wrapper is part of their hash; dependencies are still shared.
    ln -sf "$(command -v env)" "$wrapper"
    (cd "$source" && CARGO_TARGET_DIR=$target RUSTC_WORKSPACE_WRAPPER=$wrapper cargo "$@")
}

# programs_of RELEASE: builds its server, its included connectors and its command line, once, and prints their folder.
programs_of() {
    local folder=.setup/released/$1 source program crate package name
    while read -r program crate package; do
        [ ! -x "$folder/$program" ] || continue
        source=$(source_of "$1") || return 1
        # Another name, because this workspace's own program is beside it.
        name=$program-$1
        grep -q "$name" "$source/$crate/Cargo.toml" ||
            printf '\n[[bin]]\nname = "%s"\npath = "src/main.rs"\n' "$name" >>"$source/$crate/Cargo.toml"
        # workspace-hack selects the features with which the dependencies are built already.
        cargo_in "$1" build --locked -p "$package" -p workspace-hack --bin "$name" >&2 </dev/null || return 1
        mv "${CARGO_TARGET_DIR:-target}/debug/$name" "$folder/$program" || return 1
    done <<-END
		hstream-server server-sim hstream-server
		hstream-source server-sim/crates/source hstream-source
		hstream-destination server-sim/crates/destination hstream-destination
		hstream cli hstream-cli
	END
    echo "$PWD/$folder"
}
