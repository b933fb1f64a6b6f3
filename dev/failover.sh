#!/usr/bin/env bash
# Kills a cluster node every few seconds under load from every language, checks that nothing was lost, and prints recovery times.
# Options: FAILOVER_SECONDS (300), FAILOVER_SEED (random) and FAILOVER_FAULTS (mostly kills).
#
# With STORE=nats it runs three node processes over three NATS peers, under load from the Rust client. Each round kills or freezes
# a peer, a node, or one of each. Options: FAILOVER_ROUNDS (30), FAILOVER_SEED, FAILOVER_SYNC (always) and
# FAILOVER_STORE_ROUND_TRIP_MS (0), which is added between the nodes and the peers.
set -euo pipefail
cd "$(dirname "$0")/.."
export HSTREAM_TEST_SEED=${FAILOVER_SEED:-${HSTREAM_TEST_SEED:-$RANDOM}}

if [ "${STORE:-}" = nats ]; then
    dev/build.sh -q -p hstream-conformance -p hstream-server
    exec target/debug/failover-jetstream --rounds "${FAILOVER_ROUNDS:-30}" --sync-interval "${FAILOVER_SYNC:-always}" \
        --store-round-trip-ms "${FAILOVER_STORE_ROUND_TRIP_MS:-0}"
fi

dev/build.sh -q -p hstream-conformance -p hstreamdb-python -p hstreamdb-node -p hstreamdb-nif
for language in python node erlang; do "bindings-$language/install.sh"; done
exec target/debug/failover --languages rust,python,node,erlang --seconds "${FAILOVER_SECONDS:-300}" \
    --faults "${FAILOVER_FAULTS:-kill,kill,kill,pause,partition,cut-off,stop}"
