#!/usr/bin/env bash
# Runs apt-get, and waits up to ten minutes while another program holds one of its locks: dev/apt.sh ARGUMENT...
#
# apt's own option for this does not cover the locks of the package lists and the downloads.
set -uo pipefail
limit=600

is_locked() {
    local inode
    for inode in $(stat -c %i /var/lib/apt/lists/lock /var/cache/apt/archives/lock /var/lib/dpkg/lock{,-frontend} 2>/dev/null); do
        if grep -qs ":$inode " /proc/locks; then return 0; fi
    done
    return 1
}

while true; do
    if is_locked; then echo "setup: waiting for another program that uses apt" >&2; fi
    while is_locked && [ "$SECONDS" -lt "$limit" ]; do sleep 1; done
    if apt-get "$@"; then exit 0; fi
    # Another program may have taken a lock first.
    if ! is_locked || [ "$SECONDS" -ge "$limit" ]; then exit 1; fi
done
