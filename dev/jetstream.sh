#!/usr/bin/env bash
# Runs the server's store-independent tests on JetStream. The tests start real NATS servers (`make setup` installs the binary).
# Arguments select from the names below.
set -euo pipefail
cd "$(dirname "$0")/.."

# The modules of server-sim/tests/main.rs, and the other test binaries, that start nodes.
modules=(admin appends atomicity clients lifecycle poison reads stats streams subscription_policies subscriptions surprises)
programs=(cluster process)
if [ $# -gt 0 ]; then
    modules=("$@")
    programs=("$@")
fi

cat <<'LEFT'
Not run again over JetStream:
  data_loss, embedded::*                      damage to the files of the embedded store
  reader_faults, subscription_faults,         the domain over a disk or a store that fails on purpose; no node is started
    offsets, ownership
  connections, hostile, listeners, gossip     sockets, memory of requests, membership; no store matters
  jetstream, meta_store, shared_store         they start NATS by themselves, always
  cluster_end, command_line::*                threads and files of a process; flags
  configurations::*                           each configuration names its store
LEFT

join() (
    IFS='|'
    echo "$*"
)
chosen="(binary(node) & test(/^($(join "${modules[@]}"))::/)) | binary(/^($(join "${programs[@]}"))\$/)"
HSTREAM_TEST_STORE=nats exec dev/rust-tests.sh jetstream \
    -E "package(hstream-server) & ($chosen) - test(/(^|::)(embedded|command_line|configurations)::/)"
