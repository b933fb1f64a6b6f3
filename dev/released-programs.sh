#!/usr/bin/env bash
# Runs a release's example programs against this tree's packages and server: released-programs.sh RELEASE
#
# The programs come from the release's documentation and package examples, and most are run by its own tests. The last line is
# `programs: N passed, N failed`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
root=$PWD
# shellcheck source=dev/releases.sh
source dev/releases.sh
released=$(source_of "$1") || exit 1
target=${CARGO_TARGET_DIR:-$root/target}
passed=0
failed=0
scratch=$(mktemp -d)
trap '[ -z "${server:-}" ] || { kill "$server" && wait "$server"; }; rm -rf "$scratch"' EXIT

check() { # check TITLE COMMAND...
    local title=$1
    shift
    if timeout 300 "$@" >"$scratch/log" 2>&1 </dev/null; then
        passed=$((passed + 1))
        echo "$title: ok"
    else
        failed=$((failed + 1))
        cat "$scratch/log"
        echo "$title: failed"
    fi
}

dev/build.sh -p hstream-server -p hstreamdb-python -p hstreamdb-node -p hstreamdb-nif
export HSTREAM_SERVER_BINARY=$target/debug/hstream-server HSTREAMDB_PROFILE=dev
for language in python node erlang; do "bindings-$language/install.sh" test; done
python=$root/.setup/python/bin/python
ebin=$root/bindings-erlang/_build/default/lib/hstreamdb_erl/ebin

HSTREAM_HTTP_PORT=none "$HSTREAM_SERVER_BINARY" --port 0 --internal-port 0 --data-dir "$scratch/data" >"$scratch/server" 2>&1 &
server=$!
for _ in $(seq 600); do
    if grep -q "Cluster is ready!" "$scratch/server" || ! kill -0 "$server"; then break; fi
    sleep 0.05
done
port=$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$scratch/server" | head -n 1)
export HSTREAM_URL=hstream://127.0.0.1:$port

check "Pages" python3 -B dev/released-tests "$1" --suites python node erlang --only quickstart documentation examples

# Python.
check "Python: program" "$python" "$released/dev/release/programs/program.py" "$HSTREAM_URL" from-python

# Node. The release's package.json resolves the programs' imports to the current code.
for part in dist node_modules; do ln -sfn "$root/bindings-node/$part" "$released/bindings-node/$part"; done
cp "$released/dev/release/programs/program.mjs" "$released/bindings-node/program.mjs"
check "Node: program" node "$released/bindings-node/program.mjs" "$HSTREAM_URL" from-node

# Erlang.
check "Erlang: program" env ERL_FLAGS="-pa $ebin" escript "$released/dev/release/programs/program.escript" "$HSTREAM_URL" from-erlang

# The example programs of the three bindings. The release's script finds the packages in its own folder.
if [ -x "$released/examples/test.sh" ]; then
    mkdir -p "$released/.setup"
    for part in .setup/python bindings-erlang/_build; do ln -sfn "$root/$part" "$released/$part"; done
    check "Examples of Python, Node and Erlang" "$released/examples/test.sh" python node erlang
fi

# Rust: one package with all programs. It uses this workspace's versions and profiles to reuse the built dependencies.
crate=$released/../programs
rm -rf "$crate"
mkdir -p "$crate/src/bin"
cp Cargo.lock "$crate"
cp "$released"/core-client/examples/*.rs "$released/dev/release/programs/program.rs" "$crate/src/bin"
sed -i "s|hstream://127.0.0.1:6570|$HSTREAM_URL|" "$crate/src/bin/quickstart.rs"
{
    cat <<-END
		[workspace]
		[package]
		name = "released-programs"
		edition = "2024"
		[dependencies]
		hstreamdb = { path = "$root/core-client" }
		workspace-hack = { path = "$root/dev/workspace-hack" }
		prometheus = { version = "0.14", default-features = false }
		tokio = "1"
	END
    sed -n '/^\[profile\.dev/,$p' Cargo.toml
} >"$crate/Cargo.toml"
check "Rust: examples compile" cargo build --manifest-path "$crate/Cargo.toml" --target-dir "$target"
for example in "$crate"/src/bin/*.rs; do
    name=$(basename "$example" .rs)
    case $name in
    # It needs certificates; its tests run it.
    tls) ;;
    program) check "Rust: program" "$target/debug/program" "$HSTREAM_URL" from-rust ;;
    *) check "Rust: $name" "$target/debug/$name" ;;
    esac
done

echo "programs: $passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
