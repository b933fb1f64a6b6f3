#!/usr/bin/env bash
# Builds the Hex package with the native library of one kind of machine, whose users need no Rust: _build/package/hstreamdb_erl-VERSION.tar.
# `package.sh LIBRARY linux-arm64-gnu FOLDER` takes a library that is built already, says what it is for, and writes to a folder.
# HSTREAMDB_NIF_PATH names the folder of such a library for this machine.
set -euo pipefail
library=${1:+$(realpath "$1")}
folder=${3:-$(dirname "$0")/_build/package}
mkdir -p "$folder"
folder=$(realpath "$folder")
cd "$(dirname "$0")"
# Where `make setup` puts rebar3, whose code writes the package.
PATH=$PATH:$(cd .. && pwd)/.setup/bin
version=$(sed -nE 's/.*\{vsn, "(.*)"\}.*/\1/p' hstreamdb_erl/src/hstreamdb_erl.app.src)
staging=_build/package/hstreamdb_erl
rm -rf "$staging"
mkdir -p "$staging/priv"
if [ -z "$library" ]; then
    sh hstreamdb_erl/build.sh
    library=${HSTREAMDB_NIF_PATH:-hstreamdb_erl/priv}/libhstreamdb_nif.so
fi
# What `uname` says there. Hex has one package for all machines; those for others than the first have another name.
case ${2:-} in
'') machine="$(uname -s) $(uname -m)" ;;
linux-x64-*) machine="Linux x86_64" ;;
linux-arm64-*) machine="Linux aarch64" ;;
darwin-x64) machine="Darwin x86_64" ;;
darwin-arm64) machine="Darwin arm64" ;;
*)
    echo "package.sh: there is no package for $2" >&2
    exit 2
    ;;
esac
cp -r hstreamdb_erl/{src,include,rebar.config,build.sh} README.md ../LICENSE "$staging"
cp "$library" "$staging/priv/libhstreamdb_nif.so"
(
    cd "$staging/priv"
    # One for another machine is stripped already, and unknown to the tools of this one.
    strip -x libhstreamdb_nif.so 2>/dev/null || [ -n "${2:-}" ]
    { sha256sum libhstreamdb_nif.so 2>/dev/null || shasum -a 256 libhstreamdb_nif.so; } >libhstreamdb_nif.so.sha256
    echo "$machine" >machine
)
name=hstreamdb_erl-$version
[ "${2:-linux-x64-gnu}" = linux-x64-gnu ] || name=$name-$2
escript package.escript "$staging" "$version" "$folder/$name.tar"
