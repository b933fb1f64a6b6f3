#!/bin/sh
# Puts the native library into priv/; run by rebar3 before it compiles.
#
# HSTREAMDB_NIF_PATH names a library that is built already: then nothing is built, and it is loaded from there. Packages bring the
# library with its checksum. Otherwise cargo builds it, with the profile that HSTREAMDB_PROFILE names: release, or dev for work on
# the library itself.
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

# As a dependency from git, rebar3 checks out this folder alone. The sources of the library are beside it.
[ -d ../native ] || git sparse-checkout disable

if ! command -v cargo >/dev/null; then
    echo "hstreamdb_erl: Rust is needed to build the native library, or HSTREAMDB_NIF_PATH for one that is built already" >&2
    exit 1
fi
priv=$PWD/priv
cd ../native
profile=${HSTREAMDB_PROFILE:-release}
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
# By rename: a library that a running VM has mapped must never be overwritten in place.
cp "$target/$folder/$built" "$priv/libhstreamdb_nif.so.new"
mv "$priv/libhstreamdb_nif.so.new" "$priv/libhstreamdb_nif.so"
