#!/usr/bin/env bash
# Builds the demo, gets its data and runs it. LANGUAGES=rust,python selects a subset of the languages.
#
# It also leaves all that the README uses, so that a new user needs no second build.
set -euo pipefail
cd "$(dirname "$0")/.."
languages=${LANGUAGES:-rust,python,node,erlang}

packages=(-p hstream-server -p hstream-cli -p hstream-destination -p hstream-demo)
case $languages in *python*) packages+=(-p hstreamdb-python) ;; esac
case $languages in *node*) packages+=(-p hstreamdb-node) ;; esac
case $languages in *erlang*) packages+=(-p hstreamdb-nif) ;; esac
echo "demo: building the server, its sinks, the command line and the clients ($languages); this takes several minutes the first time"
dev/build.sh "${packages[@]}"

for language in python node erlang; do
    case $languages in *"$language"*) ;; *) continue ;; esac
    echo "demo: installing the $language package"
    "bindings-$language/install.sh" demo >/dev/null
done
export HSTREAM_DEMO_PYTHON=$PWD/.setup/python/bin/python

bin=target/debug
if [[ $languages == *python* ]]; then
    bin=.setup/python/bin
    # The server follows its link to find the sink program.
    ln -sf "$PWD"/target/debug/hstream{,-server} "$bin"
fi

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
target/debug/hstream-demo --rows "$rows" --repeat 10 --languages "$languages"

echo
echo "demo: README.md continues with these programs, which need no further build:"
echo "  $bin/hstream-server"
[[ $languages != *python* ]] || echo "  $bin/python, which has the package hstreamdb"
echo "  $bin/hstream sql"
echo "They are not optimised. For real loads and measurements, use make python, make node or make erlang."
