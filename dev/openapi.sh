#!/usr/bin/env bash
# Tests the REST API against its OpenAPI document. schemathesis generates valid and invalid requests and checks the responses. It
# runs for seconds, or for minutes with HSTREAM_TEST_ALL=1.
set -euo pipefail
cd "$(dirname "$0")/.."

tools=.setup/py
[ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
[ -x "$tools/bin/schemathesis" ] || "$tools/bin/pip" install -q 'schemathesis>=4.32,<5'
dev/build.sh -p hstream-server

scratch=$(mktemp -d)
trap 'kill "$server" 2>/dev/null; wait "$server" 2>/dev/null; rm -rf "$scratch"' EXIT
target/debug/hstream-server --port 0 --http-port 0 --data-dir "$scratch/data" >"$scratch/log" 2>&1 &
server=$!
for _ in $(seq 200); do
    url=$(sed -nE 's#.*REST calls are at (http://[^ ]*)/.*#\1#p' "$scratch/log")
    [ -z "$url" ] || ! curl -fsS "$url/readyz" >/dev/null 2>&1 || break
    sleep 0.1
done
[ -n "$url" ] || {
    cat "$scratch/log"
    exit 1
}

how_much=(--phases fuzzing --max-examples 3)
[ -z "${HSTREAM_TEST_ALL:-}" ] || how_much=(--max-examples 40)
[ -z "${HSTREAM_TEST_FULL:-}" ] || how_much=(--max-examples 100)
root=$PWD
# schemathesis writes files to its working directory.
cd "$scratch"
if PYTHONPATH=$root/dev "$root/$tools/bin/schemathesis" --config-file "$root/dev/openapi.toml" run "$url/openapi.json" "${how_much[@]}"; then
    echo "openapi: 1 passed, 0 failed"
else
    echo "openapi: 0 passed, 1 failed"
    exit 1
fi
