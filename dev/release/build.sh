#!/usr/bin/env bash
# Builds the release artefacts in dist/, with checksums and a list: `make dist`. For some parts only: build.sh wheel chart
#
# Platform-specific parts: programs container wheel node erlang server. Platform-independent parts: sdist crates chart.
# PLATFORM selects a target from bindings-node/npm/platforms.json. Only the default, linux-x64-gnu, is tested.
# One incremental cargo call compiles all programs and libraries. It runs twice, once for each ABI of Python.
# A complete, up-to-date release is not packed again.
set -euo pipefail
cd "$(dirname "$0")/../.."
platform=${PLATFORM:-linux-x64-gnu}
target=$(dev/release/platforms.py "$platform" target)
if [ -z "$target" ]; then
    echo "build.sh: PLATFORM=$platform is not in bindings-node/npm/platforms.json" >&2
    exit 2
fi
version=$(python3 dev/release/version.py show)
repository=$(dev/release/repository.py url)
built=${CARGO_TARGET_DIR:-$PWD/target}/$target/release
# The libraries for the two ABIs of Python have the same file name, so each is copied to a folder below this one.
python_libraries=$built/python
root=$PWD
dist=$root/dist
licences=(LICENSE server-sim/packages/LICENSE-THIRD-PARTY)
scratch=$(mktemp -d)
trap 'jobs -p | xargs kill 2>/dev/null || true; rm -rf "$scratch"' EXIT

# The timestamp of all files in archives, for reproducible builds. It is not passed to cargo, because build scripts read it and
# every commit would trigger a full rebuild.
time=$(git log -1 --format=%ct)

# The Python environment with the tools that pack the chart.
tools() {
    local environment=.setup/release
    if [ ! -x "$environment/bin/python" ]; then
        python3 -m venv "$environment"
        "$environment/bin/pip" install -q --disable-pip-version-check --only-binary :all: \
            "$(grep helm-python-sdk deploy/helm/tests/requirements.in)" >&2
    fi
    echo "$environment/bin/python"
}

compile() (
    programs=(-p hstream-server -p hstream-cli --bin hstream-server --bin hstream)
    libraries=(-p hstreamdb-python -p hstreamdb-node -p hstreamdb-nif --lib)
    case $platform in
    linux-*-gnu) build=(cargo zigbuild --target "$target.2.17") ;;
    linux-*) build=(cargo zigbuild --target "$target") ;;
    *) build=(cargo build --target "$target") ;;
    esac
    build+=(--locked --release)
    PATH=$(dev/zig.sh):$PATH
    # The Python module uses the stable ABI and needs no interpreter. With one, a change of PATH would trigger a rebuild.
    export PYO3_NO_PYTHON=1
    # `hstream-server --version` shows the last commit that changed compiled sources. Using HEAD would rebuild after every commit.
    commit=$(git log -1 --abbrev=7 --format=%h -- Cargo.toml Cargo.lock proto core-client/src server-sim/src server-sim/crates cli/src)
    export HSTREAM_COMMIT=${HSTREAM_COMMIT:-$commit}
    # In a call of their own, because their libraries would enable the decoders of obsolete zstd formats in the server.
    "${build[@]}" -p hstream-source -p hstream-destination
    if [[ $platform = *-musl ]]; then
        "${build[@]}" "${programs[@]}"
        # Rust links musl statically by default, and such a library cannot be loaded.
        export RUSTFLAGS="${RUSTFLAGS:-} -C target-feature=-crt-static"
        programs=()
    fi
    build+=("${programs[@]}" "${libraries[@]}")
    if [[ " ${parts[*]} " = *" wheel "* ]]; then
        PYO3_CONFIG_FILE=$root/bindings-python/free-threaded.pyo3 "${build[@]}"
        keep_python_library cp314t
    fi
    "${build[@]}"
    keep_python_library abi3
)

# keep_python_library ABI: copies the library that was just built. An unchanged copy keeps its time.
keep_python_library() {
    mkdir -p "$python_libraries/$1"
    install -C "$(library _native)" "$python_libraries/$1"
}

# archive NAME FOLDER ENTRY: packs an entry of a folder as dist/NAME.tar.gz.
archive() {
    tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$time" -C "$2" -cf - "$3" | gzip -n >"$dist/$1.tar.gz"
}

# program NAME MANUAL README FILE...: writes an archive to unpack over a prefix such as /usr/local. It has the man pages and
# completions from the folder MANUAL, and the other files as documentation. The executables must already be in its bin folder.
program() {
    local name=$1 manual=$2 readme=$3 full=$1-$version-$platform folder share
    shift 3
    folder=$scratch/$full share=$folder/share
    install -D -m 644 -t "$share/man/man1" "$manual"/*.1
    install -D -m 644 "$manual/$name.bash" "$share/bash-completion/completions/$name"
    install -D -m 644 -t "$share/zsh/site-functions" "$manual/_$name"
    install -D -m 644 -t "$share/fish/vendor_completions.d" "$manual/$name.fish"
    install -D -m 644 -t "$share/doc/$name" "${licences[@]}" "$@"
    dev/release/repository.py readme "$readme" >"$share/doc/$name/README.md"
    archive "$full" "$scratch" "$full"
}

make_programs() {
    local hstream=("$built/hstream") server=("$built/hstream-server") manual=$scratch/manual
    # Cross-compiled programs cannot run here to generate their man pages.
    if ! "$built/hstream" --version >/dev/null 2>&1; then
        hstream=(cargo run -q --locked -p hstream-cli --)
        server=(cargo run -q --locked -p hstream-server --)
    fi
    "${hstream[@]}" man "$manual/hstream"
    "${hstream[@]}" completions bash >"$manual/hstream/hstream.bash"
    "${hstream[@]}" completions zsh >"$manual/hstream/_hstream"
    "${hstream[@]}" completions fish >"$manual/hstream/hstream.fish"
    install -D -t "$scratch/hstream-$version-$platform/bin" "$built/hstream"
    program hstream "$manual/hstream" cli/README.md

    "${server[@]}" --write-manual "$manual/server"
    install -D -t "$scratch/hstream-server-$version-$platform/bin" "$built"/hstream-{server,source,destination}
    program hstream-server "$manual/server" server-sim/README.md server-sim/config.example.yaml
}

# A build context for `docker build - <ARCHIVE`: the chart's image, from prebuilt programs.
make_container() {
    local name=hstream-container-$version-$platform
    install -D -t "$scratch/$name/programs" "$built"/hstream{,-server,-source,-destination}
    install -m 644 -t "$scratch/$name" "${licences[@]}"
    sed -n '/^FROM debian/,$ { s|--from=build /programs/|programs/|; s|server-sim/packages/||; p }' deploy/helm/Containerfile >"$scratch/$name/Dockerfile"
    archive "$name" "$scratch/$name" .
}

make_wheel() {
    local tag
    tag=$(dev/release/platforms.py "$platform" wheel)
    SOURCE_DATE_EPOCH=$time bindings-python/pack.sh "$(library _native "$python_libraries/abi3")" "$tag" "$dist"
    SOURCE_DATE_EPOCH=$time bindings-python/pack.sh "$(library _native "$python_libraries/cp314t")" "$tag" "$dist" cp314t
}

make_sdist() {
    dev/release/sources.py "$scratch/sdist" bindings-python
    SOURCE_DATE_EPOCH=$time .setup/py/bin/maturin sdist -m "$scratch/sdist/bindings-python/Cargo.toml" -o "$dist"
}

# library NAME [FOLDER]: prints the platform-specific file of a shared library.
library() {
    find "${2:-$built}" -maxdepth 1 -name "*$1.so" -o -maxdepth 1 -name "*$1.dylib" -o -maxdepth 1 -name "*$1.dll"
}

make_node() {
    install -D -m 644 "$(library hstreamdb_node)" "bindings-node/npm/$platform/hstreamdb.node"
    [ -x bindings-node/node_modules/.bin/tsc ] || (cd bindings-node && npm ci --no-audit --no-fund --loglevel=error)
    node bindings-node/npm/pack.mjs "$dist"
}

make_erlang() {
    bindings-erlang/package.sh "$(library hstreamdb_nif)" "$platform" "$dist"
}

make_server() {
    server-sim/packages/pack.sh "$built/hstream-server" "$platform" "$dist"
}

# dist/crates is the source for `cargo publish`. Until then, other projects can use it as a path dependency.
make_crates() {
    dev/release/sources.py "$dist/crates" server-sim cli
    (
        cd "$dist/crates"
        # dev/release/test.sh and `cargo publish` verify that the crates compile.
        cargo package --quiet --workspace --locked --allow-dirty --no-verify --target-dir "$scratch/crates"
    )
    mv "$scratch"/crates/package/*.crate "$dist"
}

make_chart() {
    "$(tools)" -c 'import helm_python, sys; helm_python.package(sys.argv[1], destination=sys.argv[2])' deploy/helm/hstream "$dist"
}

# pack PART...: packs the requested parts among these, in order.
pack() {
    local part
    for part in "$@"; do
        if [[ " ${parts[*]} " = *" $part "* ]]; then
            echo "== $part" >&2
            "make_$part"
        fi
    done
}

# Prints a fingerprint of the inputs and outputs of a complete release.
packed() {
    echo "$platform $time $repository"
    git -C "$root" ls-files -z --cached --others --exclude-standard | (cd "$root" && xargs -0 sha256sum 2>&1) || true
    # Cargo rewrites the .d files and the Python library on every run.
    find "$built" -maxdepth 1 -type f ! -name '*.d' ! -name '*_native.*' -printf '%p %s %T@\n' | sort
    find "$python_libraries" -type f -printf '%p %s %T@\n' | sort
    [ ! -d "$dist" ] || find "$dist" -type f -printf '%p %s %T@\n' | sort
}

parts=("$@")
[ $# -gt 0 ] || parts=(programs container wheel node erlang server sdist crates chart)
for part in "${parts[@]}"; do
    if ! declare -F "make_$part" >/dev/null; then
        echo "build.sh: there is no part $part" >&2
        exit 2
    fi
done
[ -n "$repository" ] || echo "build.sh: the packages will name no repository; set HSTREAM_REPOSITORY_URL before you publish them" >&2
case " ${parts[*]} " in
*" programs "* | *" container "* | *" wheel "* | *" node "* | *" erlang "* | *" server "*)
    python3 -B dev/notices --check
    compile
    ;;
esac
if [ $# = 0 ] && cmp -s "$built.packed" <(packed); then
    echo "Nothing has changed since dist/ was written." >&2
    cat "$dist/CONTENTS.md"
    exit
fi
# Remove the files of earlier releases.
[ $# -gt 0 ] || rm -rf "$dist"
mkdir -p "$dist"
# Pack in parallel: each part waits for a registry or uses one core. The first three share one tool environment.
packing=()
for some in "wheel server sdist" "node erlang" "programs container chart" crates; do
    # shellcheck disable=SC2086
    pack $some &
    packing+=($!)
done
failed=0
for process in "${packing[@]}"; do
    wait "$process" || failed=1
done
if [ "$failed" = 1 ]; then
    echo "build.sh: a part has failed, as told above; dist/ is not complete" >&2
    exit 1
fi

# Describes each file. The checksums are in the format of `sha256sum --check`.
purpose() {
    case $1 in
    *hstreamdb?server*) echo "server as a package, for tests and development" ;;
    hstreamdb-*-cp314t-*.whl) echo "Python client for free-threaded Python 3.14; pip selects it" ;;
    hstreamdb-*.whl) echo "Python client: \`pip install --no-index --find-links dist hstreamdb\`" ;;
    hstreamdb-*.tar.gz) echo "Python client as source, for systems without a wheel; needs Rust" ;;
    hstreamdb-client-*.tgz) echo "native library of the Node client" ;;
    hstreamdb-*.tgz) echo "Node client: \`npm install\` with this file and that of the native library" ;;
    hstreamdb_erl-*) echo "Erlang client for Hex, with its native library" ;;
    *.crate) echo "crate for crates.io, published from the folder \`crates\`" ;;
    hstream-container-*) echo "image of the server: \`docker build - <FILE\`" ;;
    hstream-server-*.tar.gz) echo "server, to be unpacked over a prefix such as /usr/local" ;;
    hstream-[0-9]*.tgz) echo "Helm chart" ;;
    hstream-*.tar.gz) echo "command line, to be unpacked over a prefix such as /usr/local" ;;
    esac
}
cd "$dist"
rm -f SHA256SUMS CONTENTS.md
files=$(find . -maxdepth 1 -type f | sed 's|^\./||' | sort)
{
    printf '# HStreamDB %s\n\n| file | KiB | what |\n| --- | --- | --- |\n' "$version"
    for file in $files; do
        echo "| $file | $((($(wc -c <"$file") + 1023) / 1024)) | $(purpose "$file") |"
    done
} | tee CONTENTS.md
# shellcheck disable=SC2086
sha256sum $files >SHA256SUMS
[ $# -gt 0 ] || packed >"$built.packed"
