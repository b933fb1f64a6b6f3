#!/bin/sh
# Starts one of three NATS peers. A new cluster gets the limited account of account.conf. A cluster with data in another account
# keeps nats.conf, because its nodes would find the new account empty.
#
# Environment variables, besides those of nats.conf:
#   NATS_VOLUME_MB   disk space for each peer, in MiB; the same on all of them
#   NATS_SHARED      for peers on one machine: a folder on their disk that they share. With it, a peer whose data was erased
#                    follows the others, and NATS_VOLUME_MB defaults to a third of the space that was free at the first start.
#   NATS_SERVER      the program    [default: nats-server]
set -eu
here=$(dirname "$0")
server=${NATS_SERVER:-nats-server}
shared=${NATS_SHARED:-}
# NATS needs quotes around some paths.
data=${NATS_DATA#\"}
data=${data%\"}

# NATS has a folder for each account, such as $G for the default one.
has_other_account() {
    for folder in "$data"/jetstream/*/ "${shared:-$data}"/nats-*/jetstream/*/; do
        case $folder in
        */\$SYS/ | */HSTREAM_LIMITED/) ;;
        *) [ ! -d "$folder" ] || return 0 ;;
        esac
    done
    [ -n "$shared" ] && [ -e "$shared/without-limit" ]
}

if has_other_account; then
    if [ -d "$data/jetstream/HSTREAM_LIMITED" ]; then
        echo "peer.sh: this peer has run with account.conf, and it or another peer also without; check which folder in $data/jetstream has your streams, and move the other account's folder and any file without-limit in NATS_SHARED away" >&2
        exit 1
    fi
    [ -z "$shared" ] || : >"$shared/without-limit"
    echo "peer.sh: this cluster was created without account.conf, and keeps nats.conf; to get a storage limit, restore a backup into a new cluster" >&2
    exec "$server" -c "$here/nats.conf"
fi

if [ -z "${NATS_VOLUME_MB:-}" ] && [ -n "$shared" ]; then
    if [ ! -s "$shared/volume-mb" ]; then
        # The peers start together, and must all read the same complete file.
        measured=$(mktemp "$shared/volume-mb.XXXXXX")
        df -Pk "$shared" | awk 'NR == 2 { print int($4 / 1024 / 3) }' >"$measured"
        ln "$measured" "$shared/volume-mb" 2>/dev/null || true
        rm "$measured"
    fi
    NATS_VOLUME_MB=$(cat "$shared/volume-mb")
fi
case ${NATS_VOLUME_MB:-} in
'' | 0* | *[!0-9]*)
    echo "peer.sh: for a new cluster, set NATS_VOLUME_MB to the disk space of each peer in MiB; to replace a peer of a cluster that was created without account.conf, run nats-server -c nats.conf" >&2
    exit 1
    ;;
esac
# The account counts all three replicas, and is full before any peer is.
export NATS_MAX_FILE_STORE=$((NATS_VOLUME_MB * 1048576 * 9 / 10))
export NATS_MAX_FILE=$((NATS_VOLUME_MB * 1048576 * 3 * 8 / 10))
exec "$server" -c "$here/account.conf"
