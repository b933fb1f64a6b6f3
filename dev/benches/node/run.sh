#!/usr/bin/env bash
# Compares the Node package with the core and with the JetStream client of NATS. Arguments: records, size of each.
set -euo pipefail
cd "$(dirname "$0")/../../.."
. dev/benches/parts.sh
clients=$PWD/.setup/bench/nats
[ -d "$clients/node_modules" ] ||
    npm install --silent --prefix "$clients" @nats-io/transport-node@^3 @nats-io/jetstream@^3
build_node_package
build_server
exec node dev/benches/node/compare.mjs "$server" "$(yardstick)" \
    "${HSTREAM_NATS_SERVER:-.setup/py/bin/nats-server}" "$clients" "$@"
