#!/usr/bin/env bash
# Builds _build/package/hstreamdb_erl-VERSION.tar, a Hex package with the native library for one platform. Its users do
# not need Rust.
# `package.sh LIBRARY linux-arm64-gnu FOLDER` packages a prebuilt library for that platform into FOLDER.
# HSTREAMDB_NIF_PATH can point to the folder of a prebuilt library for this machine.
set -euo pipefail
library=${1:+$(realpath "$1")}
folder=${3:-$(dirname "$0")/_build/package}
mkdir -p "$folder"
folder=$(realpath "$folder")
cd "$(dirname "$0")"
if ! erl -noshell -eval 'halt(case code:which(crypto) of non_existing -> 1; _ -> 0 end).'; then
    echo "package.sh: Erlang's application crypto is missing; on Debian and Ubuntu install it with: apt-get install erlang-crypto" >&2
    exit 1
fi
version=$(sed -nE 's/.*\{vsn, "(.*)"\}.*/\1/p' hstreamdb_erl/src/hstreamdb_erl.app.src)
staging=_build/package/hstreamdb_erl
rm -rf "$staging"
mkdir -p "$staging/priv"
if [ -z "$library" ]; then
    HSTREAMDB_PROFILE=${HSTREAMDB_PROFILE:-release} sh hstreamdb_erl/build.sh
    library=${HSTREAMDB_NIF_PATH:-hstreamdb_erl/priv}/libhstreamdb_nif.so
fi
# The platform's `uname` output.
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
cp -r hstreamdb_erl/{src,include,rebar.config,build.sh,shell_docs.escript} ../LICENSE LICENSE-THIRD-PARTY "$staging"
../dev/release/repository.py readme bindings-erlang/README.md >"$staging/README.md"
cp "$library" "$staging/priv/libhstreamdb_nif.so"
(
    cd "$staging/priv"
    # A library for another platform is already stripped, and this machine's tools may not recognise it.
    strip -x libhstreamdb_nif.so 2>/dev/null || [ -n "${2:-}" ]
    { sha256sum libhstreamdb_nif.so 2>/dev/null || shasum -a 256 libhstreamdb_nif.so; } >libhstreamdb_nif.so.sha256
    echo "$machine" >machine
)
# Hex has no per-platform variants, so further platforms get their own package names. The application keeps its name.
name=hstreamdb_erl file=hstreamdb_erl-$version
[ "${2:-linux-x64-gnu}" = linux-x64-gnu ] || name=${name}_${2//-/_} file=$file-$2
repository=$(../dev/release/repository.py url)
escript package.escript "$staging" "$name" "$version" "$folder/$file.tar" ${repository:+"$repository"}
