#!/usr/bin/env bash
# Builds the demo, gets its data and runs it. LANGUAGES=rust,python selects a subset of the languages.
set -euo pipefail
cd "$(dirname "$0")/.."
export PATH="$PATH:$PWD/.setup/bin"
languages=${LANGUAGES:-rust,python,node,erlang}

packages=(-p hstream-server -p hstream-demo)
case $languages in *python*) packages+=(-p hstreamdb-python) ;; esac
case $languages in *node*) packages+=(-p hstreamdb-node) ;; esac
case $languages in *erlang*) packages+=(-p hstreamdb-nif) ;; esac
echo "demo: building the server and the clients ($languages); this takes several minutes the first time"
dev/build.sh "${packages[@]}"

case $languages in
*python*)
    echo "demo: installing the Python package"
    HSTREAM_DEMO_PYTHON=$(bindings-python/environment.sh 2>.setup/python.log) || {
        cat .setup/python.log >&2
        exit 1
    }
    export HSTREAM_DEMO_PYTHON
    ;;
esac
case $languages in
*node*)
    echo "demo: compiling the Node package"
    (
        cd bindings-node
        # npm writes node_modules/.package-lock.json after each installation.
        [ node_modules/.package-lock.json -nt package-lock.json ] || npm ci --no-audit --no-fund --loglevel=error >/dev/null
        node build.mjs >/dev/null
    )
    ;;
esac
case $languages in
*erlang*)
    echo "demo: compiling the Erlang application"
    (cd bindings-erlang && HSTREAMDB_PROFILE=dev rebar3 compile >/dev/null)
    ;;
esac

rows=.setup/demo/node_modules/vega-datasets/data/flights-20k.json
if [ ! -s "$rows" ]; then
    echo "demo: getting the rows"
    mkdir -p .setup/demo
    npm install --silent --no-audit --no-fund --prefix .setup/demo vega-datasets@3.2.1 || true
fi
if [ ! -s "$rows" ]; then
    echo "demo: the npm package vega-datasets could not be installed; using the slice in examples/demo/data" >&2
    rows=examples/demo/data/flights-500.json
fi
exec target/debug/hstream-demo --rows "$rows" --repeat 10 --languages "$languages"
