#!/usr/bin/env bash
# Kills a cluster node every few seconds under load from every language, checks that nothing was lost, and prints recovery times.
# Options: FAILOVER_SECONDS (300), FAILOVER_SEED (random) and FAILOVER_FAULTS (mostly kills).
#
# With STORE=nats it runs three node processes over three NATS peers, under load from the Rust client. Each round kills or freezes
# a peer, a node, or one of each. Options: FAILOVER_ROUNDS (30), FAILOVER_SEED, FAILOVER_SYNC (always) and
# FAILOVER_STORE_ROUND_TRIP_MS (0), which is added between the nodes and the peers.
set -euo pipefail
cd "$(dirname "$0")/.."
PATH=$PATH:$PWD/.setup/bin

if [ "${STORE:-}" = nats ]; then
    dev/build.sh -q -p hstream-conformance -p hstream-server
    exec target/debug/failover-jetstream --rounds "${FAILOVER_ROUNDS:-30}" --sync-interval "${FAILOVER_SYNC:-always}" \
        --store-round-trip-ms "${FAILOVER_STORE_ROUND_TRIP_MS:-0}" ${FAILOVER_SEED:+--seed "$FAILOVER_SEED"}
fi

dev/build.sh -q -p hstream-conformance
HSTREAM_CONFORMANCE_PYTHON=$(bindings-python/environment.sh)
export HSTREAM_CONFORMANCE_PYTHON
(cd bindings-node && npm ci --no-audit --no-fund --loglevel=error && node build.mjs)
(cd bindings-erlang && HSTREAMDB_PROFILE=dev rebar3 compile)
exec target/debug/failover --languages rust,python,node,erlang --seconds "${FAILOVER_SECONDS:-300}" \
    --faults "${FAILOVER_FAULTS:-kill,kill,kill,pause,partition,cut-off,stop}" ${FAILOVER_SEED:+--seed "$FAILOVER_SEED"}
