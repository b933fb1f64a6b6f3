#!/usr/bin/env bash
# Installs each package from dist/ in an empty folder and runs a program that appends a record and reads it back. An argument
# selects the tests whose title contains it. The last line is `release: N passed, N failed`.
#
# dev/manual tests installation from git.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
root=$PWD
programs=$root/dev/release/programs
version=$(python3 dev/release/version.py show)
scratch=$(mktemp -d)
trap '[ -z "${server:-}" ] || { kill "$server" && wait "$server"; }; rm -rf "$scratch"' EXIT
PATH=$root/.setup/bin:$PATH
# These variables would select prebuilt libraries instead of the installed ones.
unset HSTREAMDB_NIF_PATH HSTREAMDB_PROFILE
# All builds below share one target directory.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$scratch/target}
only=${1:-}
passed=0
failed=0

# check TITLE COMMAND...: runs a test in an empty folder.
check() {
    local title=$1 began=$SECONDS log=$scratch/log status
    [[ $title = *"$only"* ]] || return 0
    shift
    mkdir -p "$scratch/work"
    # Not run as a condition, because bash would ignore `set -e`.
    (
        set -e
        cd "$scratch/work"
        "$@"
    ) >"$log" 2>&1 </dev/null
    status=$?
    if [ "$status" = 0 ]; then
        passed=$((passed + 1))
        echo "$title: ok ($((SECONDS - began)) s)"
    else
        failed=$((failed + 1))
        cat "$log"
        echo "$title: failed"
    fi
    rm -rf "$scratch/work"
}

# serve PROGRAM: starts a server for the programs.
serve() {
    : >"$scratch/server"
    HSTREAM_HTTP_PORT=none "$1" --port 0 --data-dir "$scratch/data" >"$scratch/server" 2>&1 &
    server=$!
    local end=$((SECONDS + 60))
    until grep -q "Cluster is ready!" "$scratch/server"; do
        { kill -0 "$server" 2>/dev/null && [ "$SECONDS" -lt "$end" ]; } || {
            cat "$scratch/server"
            echo "release: 0 passed, 1 failed"
            exit 1
        }
        sleep 0.05
    done
    url=hstream://127.0.0.1:$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$scratch/server" | head -n 1)
}

# works STREAM COMMAND...: the program appends to the stream and reads from it.
works() {
    local stream=$1 printed
    shift
    printed=$(timeout 60 "$@" "$url" "$stream")
    echo "$printed"
    [ "$printed" = "written to $stream" ]
}

python_package() { # python_package STREAM WHAT-PIP-INSTALLS...
    local stream=$1
    shift
    python3 -m venv env
    env/bin/pip install --disable-pip-version-check "$@"
    works "$stream" env/bin/python "$programs/program.py"
}

free_threaded_package() {
    "$root/dev/free-threaded-python.sh"
    "$root/.setup/free-threaded/env/bin/python" -m venv env
    env/bin/pip install --disable-pip-version-check --no-index --only-binary :all: --find-links "$root/dist" hstreamdb
    env/bin/python -c 'import hstreamdb, sys; sys.exit(sys._is_gil_enabled())'
    works free-threaded env/bin/python "$programs/program.py"
}

node_package() { # node_package STREAM WHAT-NPM-INSTALLS...
    local stream=$1
    shift
    npm install --no-audit --no-fund "$@"
    cp "$programs/program.mjs" .
    works "$stream" node program.mjs
}

crate() { # crate STREAM WHAT-CARGO-ADDS...
    local stream=$1
    shift
    cargo init --quiet --vcs none --name program
    cargo add --quiet "$@"
    cargo add --quiet tokio --features rt-multi-thread,macros
    cp "$programs/program.rs" src/main.rs
    cargo build --quiet
    works "$stream" "$CARGO_TARGET_DIR/debug/program"
}

erlang_package() { # erlang_package STREAM DEPENDENCY-OF-REBAR3
    local beam
    mkdir -p src
    echo "{deps, [$2]}." >rebar.config
    echo '{application, program, [{description, "a program"}, {vsn, "1"}, {applications, [kernel, stdlib, hstreamdb_erl]}]}.' >src/program.app.src
    rebar3 compile
    beam=$(find "$PWD/_build" -name hstreamdb_nif.beam | head -n 1)
    ERL_FLAGS="-pa $(dirname "$beam")" works "$1" escript "$programs/program.escript"
}

# Hex cannot install from a file, so unpack the package as a checkout. This needs neither Rust nor a library from the repository.
erlang_archive() {
    mkdir -p _checkouts/hstreamdb_erl
    tar -xOf "$root/dist/hstreamdb_erl-$version.tar" contents.tar.gz | tar -xz -C _checkouts/hstreamdb_erl
    PATH=${PATH//.cargo/none} erlang_package from-hex hstreamdb_erl
}

# first_line COMMAND...: `hstream-server --version` has a second line, which names the SQL engine.
first_line() {
    "$@" | sed -n 1p
}

server_from_pip() {
    python3 -m venv env
    env/bin/pip install -q --disable-pip-version-check --no-index --find-links "$root/dist" 'hstreamdb[server]'
    env -u HSTREAM_SERVER_BINARY env/bin/python -c '
import hstreamdb.sync
from hstreamdb.testing import Server

with Server() as server, hstreamdb.sync.connect(server.url) as client:
    client.create_stream("tested")
'
    [ "$(first_line env/bin/hstream-server --version | cut -d" " -f2)" = "$version" ]
    [ "$(first_line env/bin/hstream --version | cut -d" " -f1,2)" = "hstream $version" ]
}

server_from_npm() {
    npm install --offline --no-audit --no-fund "$root"/dist/hstreamdb-{client-linux-x64-gnu-,,server-linux-x64-gnu-,server-}"$version".tgz
    env -u HSTREAM_SERVER_BINARY node -e 'require("hstreamdb/testing").startServer().then((server) => server.stop())'
    [ "$(first_line npx --offline hstream-server --version | cut -d" " -f2)" = "$version" ]
    [ "$(first_line npx --offline hstream --version | cut -d" " -f1,2)" = "hstream $version" ]
}

# Every program and library: those of archives, wheels, and packages for npm and Erlang.
runs_on_old_systems() {
    local file library found=0 newest
    for file in "$root"/dist/*"$version"*; do
        mkdir "$(basename "$file")"
        case $file in
        *.whl) python3 -m zipfile -e "$file" "$(basename "$file")" ;;
        *.crate) ;;
        *) tar -xf "$file" -C "$(basename "$file")" ;;
        esac
    done
    find . -name contents.tar.gz -execdir tar -xf {} \;
    while read -r library; do
        found=$((found + 1))
        newest=$(objdump -T "$library" | sed -nE 's/.*\(?GLIBC_([0-9.]+)\)?.*/\1/p' | sort -V | tail -n 1)
        echo "$library needs glibc $newest and $(objdump -p "$library" | awk '/NEEDED/ { printf "%s ", $2 }')"
        [ "$(printf '%s\n2.17\n' "$newest" | sort -V | tail -n 1)" = 2.17 ]
        if objdump -p "$library" | grep NEEDED | grep -vE ' (ld-linux-x86-64|lib(c|dl|m|pthread|rt))\.so'; then return 1; fi
    done < <(find . -type f -size +100k -exec sh -c 'head -c 4 "$1" | grep -q ELF' sh {} \; -print)
    # hstream, the server and both connector programs in archives and for containers, and a library for each language.
    [ "$found" -ge 11 ]
}

archives() {
    local prefix=$scratch/prefix name
    "$prefix/bin/hstream-server" --version | grep '^SQL: '
    for name in hstream hstream-server; do
        [ "$(first_line "$prefix/bin/$name" --version | cut -d' ' -f1,2)" = "$name $version" ]
        man --warnings -l "$prefix/share/man/man1/$name.1" | grep "$name"
        bash -c ". '$prefix/share/bash-completion/completions/$name' && complete -p $name"
        [ -s "$prefix/share/zsh/site-functions/_$name" ]
        [ -s "$prefix/share/fish/vendor_completions.d/$name.fish" ]
        [ -s "$prefix/share/doc/$name/LICENSE" ]
    done
}

container() {
    local sources
    tar -xf "$root"/dist/hstream-container-*.tar.gz
    sources=$(sed -nE 's/^COPY (.*) .*/\1/p' Dockerfile | xargs)
    [ "$sources" = "programs/ LICENSE LICENSE-THIRD-PARTY" ]
    grep -x 'ENTRYPOINT \["/usr/local/bin/hstream-server"\]' Dockerfile
    programs/hstream-server --version | grep '^SQL: '
}

chart() {
    "$root/.setup/release/bin/python" -c '
import helm_python, sys
with helm_python.Chart.load(sys.argv[1]) as chart:
    assert chart.version == sys.argv[2], chart.version
' "$root/dist/hstream-$version.tgz" "$version"
}

# Checks the crates as packaged. With HSTREAM_TEST_FULL each is compiled separately, as `cargo publish` does. tokio and its
# dependants are then compiled once per crate, with that crate's features.
crates() {
    local archive crate
    cp -r "$root/dist/crates" .
    cd crates
    if [ -n "${HSTREAM_TEST_FULL:-}" ]; then
        cargo package --quiet --workspace --locked --allow-dirty
        return
    fi
    for archive in "$root"/dist/*.crate; do
        tar -xf "$archive"
    done
    printf '[workspace]\nresolver = "3"\nmembers = ["*-%s"]\n[patch.crates-io]\n' "$version" >Cargo.toml
    for crate in *-"$version"; do
        printf '%s = { path = "%s" }\n' "${crate%-"$version"}" "$crate" >>Cargo.toml
    done
    cargo check --quiet --workspace --offline
}

versions() {
    git clone -q --depth 1 "file://$root" .
    dev/release/version.py
    sed -i 's/^version: .*/version: 0.1.0/' deploy/helm/hstream/Chart.yaml
    if dev/release/version.py; then return 1; fi
    dev/release/version.py 12.3.4
    dev/release/version.py
    [ "$(dev/release/version.py show)" = 12.3.4 ]
    cargo metadata --locked --offline --no-deps --format-version 1 | grep -c '"version":"12.3.4"'
    # These have the history of releases, or the versions of other projects.
    local others=(':!CHANGELOG.md' ':!docs/compatibility' ':!*.lock' ':!*package-lock.json' ':!*LICENSE-THIRD-PARTY' ':!*/go.*' ':!*/requirements/*')
    if git grep -nF "$version" -- . "${others[@]}" | grep -vi openmetrics; then return 1; fi
}

# The root package must have the same entries as the one in bindings-node.
entries() {
    # shellcheck disable=SC2016
    node -e '
        const [root, inner] = process.argv.slice(1).map((folder) => require(`${folder}/package.json`))
        for (const name of ["name", "exports", "typesVersions", "engines"]) {
            const moved = JSON.stringify(inner[name]).replaceAll("./dist/", "./bindings-node/dist/")
            require("assert").strictEqual(JSON.stringify(root[name]), moved)
        }
    ' "$root" "$root/bindings-node"
}

mkdir "$scratch/prefix"
for archive in dist/hstream-"$version"-linux-*.tar.gz dist/hstream-server-*.tar.gz; do
    tar -xf "$archive" --strip-components=1 -C "$scratch/prefix"
done
serve "$scratch/prefix/bin/hstream-server"
check "checksums" sh -c "cd '$root/dist' && sha256sum --check SHA256SUMS"
check "glibc 2.17" runs_on_old_systems
check "licences, links and names" "$root/dev/release/contents.py" "$root/dist"
check "stable ABI" "$root/bindings-python/abi.sh" "$root"/dist/hstreamdb-"$version"-*-abi3-*.whl
check "archives" archives
check "container" container
check "chart" chart
check "pip, from the folder" python_package from-pip --no-index --find-links "$root/dist" hstreamdb
check "pip, for free-threaded Python" free_threaded_package
check "npm, from files" node_package from-npm "$root"/dist/hstreamdb-{client-linux-x64-gnu-,}"$version".tgz
check "server from pip" server_from_pip
check "server from npm" server_from_npm
check "rebar3, from the package" erlang_archive
check "cargo, from the folder" crate from-cargo hstreamdb --path "$root/dist/crates/core-client"
check "crates from their archives" crates
check "versions" versions
check "entries of the Node package" entries
echo "release: $passed passed, $failed failed"
[ "$failed" = 0 ]
