#!/usr/bin/env bash
# Compares the Erlang application with the core in alternating rounds. Arguments: record count (100000), record size (1024).
set -euo pipefail
cd "$(dirname "$0")/../../.."
count=${1:-100000} size=${2:-1024}
. dev/benches/parts.sh
build_server
build_erlang_package
yardstick=$(yardstick)
work=$(mktemp -d)
trap 'kill "$server_pid" 2>/dev/null || true; rm -rf "$work"' EXIT
"$server" --bind-address 127.0.0.1 --port 0 --internal-port 0 --data-dir "$work/data" >"$work/log" 2>&1 &
server_pid=$!
until grep -q "Cluster is ready!" "$work/log"; do
    kill -0 "$server_pid"
    sleep 0.05
done
url=hstream://127.0.0.1:$(sed -nE 's/.*Server is started on port ([0-9]+).*/\1/p' "$work/log" | head -n 1)
echo "records per second and microseconds of CPU per record, $count records of $size bytes"
for round in 1 2 3 4 5; do
    echo "$round core:   $("$yardstick" "$url" "$count" "$size")"
    echo "$round erlang: $(ERL_LIBS=bindings-erlang/_build/default/lib escript dev/benches/erlang/work.escript "$url" "$count" "$size")"
done
