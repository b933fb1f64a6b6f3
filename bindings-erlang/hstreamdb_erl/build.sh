#!/bin/sh
# Puts the native library into priv/. rebar3 runs this before it compiles.
#
# If HSTREAMDB_NIF_PATH points to a prebuilt library, nothing is built and that one is loaded. Packages include the
# library and its checksum. Otherwise cargo builds it with the profile in HSTREAMDB_PROFILE: quick by default, release
# for link-time optimisation, or dev for work on the library itself.
set -eu
cd "$(dirname "$0")"
[ -z "${HSTREAMDB_NIF_PATH:-}" ] || exit 0

if [ -f priv/libhstreamdb_nif.so.sha256 ]; then
    cd priv
    if [ "$(cat machine)" != "$(uname -s) $(uname -m)" ]; then
        echo "hstreamdb_erl: this package is for $(cat machine); take the dependency from git, which builds the library" >&2
        exit 1
    fi
    if sha256sum --check --status libhstreamdb_nif.so.sha256 2>/dev/null ||
        shasum -a 256 --check --status libhstreamdb_nif.so.sha256 2>/dev/null; then
        exit 0
    fi
    echo "hstreamdb_erl: priv/libhstreamdb_nif.so does not have its checksum; fetch the package again" >&2
    exit 1
fi

# For a git dependency, rebar3 checks out only this folder. The library's sources are in a sibling folder.
[ -d ../native ] || git sparse-checkout disable

if ! command -v cargo >/dev/null; then
    echo "hstreamdb_erl: Rust is needed to build the native library, or HSTREAMDB_NIF_PATH for one that is built already" >&2
    exit 1
fi
priv=$PWD/priv
cd ../native
profile=${HSTREAMDB_PROFILE:-quick}
folder=$profile
features=
if [ "$profile" = dev ]; then
    folder=debug
    # Shares compiled dependencies with the other packages of the repository.
    features=workspace-hack
fi
cargo build --quiet --profile "$profile" --features "$features" -p hstreamdb-nif
target=$(cargo metadata --format-version 1 --no-deps | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p')
mkdir -p "$priv"
# Erlang looks for .so on macOS, too.
case $(uname -s) in
Darwin) built=libhstreamdb_nif.dylib ;;
*) built=libhstreamdb_nif.so ;;
esac
# Copy and rename: a library that a running VM has mapped must never be overwritten in place.
cp "$target/$folder/$built" "$priv/libhstreamdb_nif.so.new"
mv "$priv/libhstreamdb_nif.so.new" "$priv/libhstreamdb_nif.so"
