#!/usr/bin/env bash
# Passes values from every writer to every reader, and ends with the line `values: N passed, N failed`.
#
# It builds nothing: dev/test.sh builds the server, the Rust program and the three packages first.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
python=.setup/python/bin/python
export HSTREAM_SERVER_BINARY=${HSTREAM_SERVER_BINARY:-$PWD/target/debug/hstream-server}
export ERL_LIBS=$PWD/bindings-erlang/_build/default/lib
export TZ=America/New_York
"$python" -B tests/values/test_values.py
