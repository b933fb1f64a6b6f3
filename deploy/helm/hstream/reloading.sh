#!/bin/sh
# Usage: reloading.sh FOLDER COMMAND...
# Runs the command, and sends it SIGHUP when a file in the folder changes. NATS reads renewed certificates only then.
folder=$1
shift

loaded=$(cat "$folder"/*)
while sleep 2 && kill -0 $$; do
    current=$(cat "$folder"/*)
    if [ "$current" != "$loaded" ]; then
        loaded=$current
        kill -HUP $$
    fi
done &
# The command takes over this process, so it gets the signals of Kubernetes.
exec "$@"
