#!/usr/bin/env bash
# Runs the programs of the preceding release's manual with this tree's packages and server. Then it runs the clients of each of the two
# releases against the server of the other. An argument selects the checks whose titles contain it.
#
# The release's own tests run most programs. dev/test.sh builds this tree and installs its packages first. The last line is
# `programs: N passed, N failed`.
set -uo pipefail
cd "$(dirname "$0")/.." || exit 1
root=$PWD
# shellcheck source=dev/releases.sh
source dev/releases.sh
released=$(source_of "$preceding") || exit 1
old=$(programs_of "$preceding") || exit 1
export HSTREAM_SERVER_BINARY=${HSTREAM_SERVER_BINARY:-${CARGO_TARGET_DIR:-$root/target}/debug/hstream-server}
new=$(dirname "$HSTREAM_SERVER_BINARY")
selected=${1:-}
passed=0
failed=0
scratch=$(mktemp -d)
trap '[ -z "${server:-}" ] || { kill "$server" && wait "$server"; }; rm -rf "$scratch"' EXIT

check() { # check TITLE COMMAND...
    local title=$1
    shift
    [[ $title == *"$selected"* ]] || return 0
    if timeout 1200 "$@" >"$scratch/log" 2>&1 </dev/null; then
        passed=$((passed + 1))
        echo "$title: ok"
    else
        failed=$((failed + 1))
        cat "$scratch/log"
        echo "$title: failed"
    fi
}

# The release's scripts and imports find the packages in its own folder.
mkdir -p "$released/.setup" "$released/target/debug"
for part in .setup/{bin,guides,py,python} bindings-erlang/_build bindings-node/{dist,node_modules}; do
    ln -sfn "$root/$part" "$released/$part"
done
python=$root/.setup/python/bin/python
export ERL_LIBS=$root/bindings-erlang/_build/default/lib

# The Rust programs are compiled against the libraries that cargo has built, as those of the guides are.
if [ -z "${HSTREAM_CARGO_MESSAGES:-}" ]; then
    export HSTREAM_CARGO_MESSAGES=$scratch/cargo-messages
    dev/build.sh -p hstream-examples --bins --examples --message-format=json-render-diagnostics >"$HSTREAM_CARGO_MESSAGES" || exit 1
fi
rustc=(rustc --edition=2024 -Awarnings --out-dir "$released/target/debug")
for crate in hstreamdb tokio serde chrono rust_decimal uuid prometheus opentelemetry{,_sdk,_stdout}; do
    library=$(grep -oE "/[^\"]*/lib$crate(-[0-9a-f]+)?\.rlib" "$HSTREAM_CARGO_MESSAGES" | tail -n 1)
    rustc+=("--extern=$crate=$library")
done
rustc+=("-Ldependency=$(dirname "$library")")

HSTREAM_HTTP_PORT=none "$HSTREAM_SERVER_BINARY" --port 0 --internal-port 0 --data-dir "$scratch/data" >"$scratch/server" 2>&1 &
server=$!
for _ in $(seq 600); do
    if grep -q "Cluster is ready!" "$scratch/server" || ! kill -0 "$server"; then break; fi
    sleep 0.05
done
url=hstream://127.0.0.1:$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$scratch/server" | head -n 1)

# The quick starts, and the READMEs of the packages.
check "Python: pages" env -C "$released/bindings-python/tests" "$python" -B -m unittest test_quickstart test_documentation
check "Node: pages" node --test "$released/bindings-node/test/documentation.test.mjs"
erlang_tests=$released/bindings-erlang/hstreamdb_erl/test
check "Erlang: pages compile" erlc -o "$scratch" "$erlang_tests"/hstreamdb_{documentation_tests,server}.erl
check "Erlang: pages" erl -noshell -pa "$scratch" -eval 'halt(case eunit:test(hstreamdb_documentation_tests) of ok -> 0; _ -> 1 end)'

# The programs with which the release has tested its packages.
programs=$released/dev/release/programs
check "Python: program" "$python" "$programs/program.py" "$url" from-python
check "Node: program" node "$programs/program.mjs" "$url" from-node
check "Erlang: program" escript "$programs/program.escript" "$url" from-erlang

for example in "$released"/{core-client/examples,examples/rust/src/bin}/*.rs "$programs/program.rs"; do
    name=$(basename "$example" .rs)
    # Both folders have a program `replay`, so each runs before the next is compiled.
    sed "s|hstream://127.0.0.1:6570|$url|" "$example" >"$scratch/$name.rs"
    check "Rust: $name compiles" "${rustc[@]}" "$scratch/$name.rs"
    case $example in
    # The first needs certificates, and the release's script runs the others.
    */tls.rs | */bin/*) ;;
    # Unlike the programs of the manual, it relies on a default of 1.0: a second `create_stream` fails.
    */errors.rs) ;;
    */program.rs) check "Rust: program" "$released/target/debug/program" "$url" from-rust ;;
    *) check "Rust: $name" env HSTREAM_URL="$url" "$released/target/debug/$name" ;;
    esac
done
check "Rust, Python, Node and Erlang: examples" "$released/examples/test.sh"

check "Guides" "$released/tests/guides/test.sh" README.md docs/guides --one-language

# with_programs TITLE SERVER-FOLDER COMMAND-LINE-FOLDER: the runner of the guides takes the command line that is beside the server.
with_programs() {
    local folder
    folder=$(mktemp -d -p "$scratch")
    ln -s "$2/hstream-server" "$3/hstream" "$folder"
    check "$1" env HSTREAM_SERVER_BINARY="$folder/hstream-server" "$released/tests/guides/test.sh" --language sh \
        docs/guides/sql docs/guides/tools/command-line.md docs/guides/operations/{backlog,retention}.md
}
with_programs "Across releases: the preceding command line" "$new" "$old"
with_programs "Across releases: the command line with the preceding server" "$old" "$new"
check "Across releases: the clients with the preceding server" env HSTREAM_SERVER_BINARY="$old/hstream-server" examples/test.sh

echo "programs: $passed passed, $failed failed"
[ "$failed" = 0 ] && [ "$passed" -gt 0 ]
