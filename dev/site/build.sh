#!/usr/bin/env bash
# Builds the manual and the four API references into target/site, and checks the links of the result.
#
#   dev/site/build.sh            everything
#   dev/site/build.sh STEP...    some of: python node erlang rust book. `book` reuses the references of an earlier run.
#
# No native library is built. The tools are installed in .setup/site and dev/site/node_modules.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD
tools=$root/.setup/site
work=$root/target/site-work
PATH=$root/.setup/bin:$PATH

pip_install() {
    [ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
    "$tools/bin/pip" install -q --disable-pip-version-check "$@"
}

npm_install() { # npm_install FOLDER
    [ "$1/node_modules/.package-lock.json" -nt "$1/package-lock.json" ] || (cd "$1" && npm ci --loglevel=error >/dev/null)
}

step_python() {
    pip_install -r dev/site/pdoc.txt
    "$tools/bin/python" -B dev/site/python_api.py "$work/api/python"
}

step_node() {
    npm_install bindings-node
    npm_install dev/site
    node dev/site/node_modules/typedoc/bin/typedoc --options dev/site/typedoc.json --out "$work/api/node"
}

step_erlang() {
    local copy=$work/erlang
    dev/rebar3.sh
    rm -rf "$copy"
    mkdir -p "$copy/doc"
    cp -R bindings-erlang/hstreamdb_erl/{build.sh,rebar.config,shell_docs.escript,include,src} "$copy"
    cp dev/site/overview.edoc "$copy/doc"
    # With HSTREAMDB_NIF_PATH set, rebar3 does not build the native library. EDoc does not load it.
    (cd "$copy" && HSTREAMDB_NIF_PATH=unused QUIET=1 rebar3 edoc)
    python3 -B dev/site/edoc.py "$copy/doc"
    mv "$copy/doc" "$work/api/erlang"
}

step_rust() {
    # rustdoc's index would keep the crates of earlier runs.
    cargo clean -q --doc
    cargo doc -q --locked --no-deps --all-features -p hstreamdb
    cp -R "${CARGO_TARGET_DIR:-target}/doc" "$work/api/rust"
    echo '<!DOCTYPE html><meta http-equiv="refresh" content="0; url=hstreamdb/index.html"><title>hstreamdb</title>' >"$work/api/rust/index.html"
}

step_book() {
    local mdbook highlighter=dev/site/node_modules/@highlightjs/cdn-assets
    mdbook=$(sed -nE 's/^[a-z-]+==([0-9.]+).*/\1/p' dev/site/mdbook.txt)
    [ "$("$tools/bin/mdbook" --version 2>/dev/null)" = "mdbook v$mdbook" ] ||
        pip_install --require-hashes -r dev/site/mdbook.txt ||
        cargo install -q --locked --root "$tools" "mdbook@$mdbook"

    # mdBook's own copy of highlight.js lacks some of the manual's languages.
    npm_install dev/site
    mkdir -p "$work/theme"
    awk 1 "$highlighter"/highlight.min.js "$highlighter"/languages/{elixir,erlang,nginx,protobuf}.min.js >"$work/theme/highlight.js"

    python3 -B dev/site/pages.py "$work/pages"
    MDBOOK_LOG=warn "$tools/bin/mdbook" build docs
    python3 -B dev/site/references.py "$work/api" target/site
    python3 -B dev/site/links.py target/site
    echo target/site/index.html
}

[ $# -gt 0 ] || set -- python node erlang rust book
mkdir -p "$work/api"
for step in "$@"; do
    case $step in
    python | node | erlang | rust | book) ;;
    *)
        echo "usage: dev/site/build.sh [python|node|erlang|rust|book]..." >&2
        exit 2
        ;;
    esac
    echo "site: $step"
    rm -rf "${work:?}/api/$step"
    "step_$step"
done
