#!/usr/bin/env bash
# Runs the tests of this Mix project against the server binary in HSTREAM_SERVER_BINARY.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
"$HSTREAM_SERVER_BINARY" --port 0 --internal-port 0 --data-dir "$work/data" >"$work/server" 2>&1 &
server=$!
trap 'kill "$server"; wait "$server" || true; rm -rf "$work"' EXIT
until grep -qs "Cluster is ready!" "$work/server"; do
    { kill -0 "$server" && [ "$SECONDS" -lt 120 ]; } || {
        cat "$work/server"
        exit 1
    }
    sleep 0.05
done
port=$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$work/server" | head -n 1)
HSTREAM_URL=hstream://127.0.0.1:$port MIX_REBAR3=$(command -v rebar3) MIX_ENV=test mix test
