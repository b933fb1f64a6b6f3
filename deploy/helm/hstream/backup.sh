#!/bin/sh
# The command of the backup CronJob: writes a backup to /backups, and keeps the newest $BACKUP_KEEP of them, and the
# last complete one.
# With RESTORE_FOLDER and RESTORE_NAME it restores that folder under that store name instead.
set -eu
cd /backups
# A Job that was created by hand may run beside a scheduled one.
exec 9>>.lock
flock 9

folders() {
    find . -maxdepth 1 -name "$BACKUP_PREFIX-????-??-??-??????" | sed 's|^\./||' | sort
}

lacks_records() {
    grep -qs '"incomplete_streams"' "$1/manifest.json"
}

if [ -n "${RESTORE_FOLDER:-}" ]; then
    export HSTREAM_STORE="${HSTREAM_STORE%/*}/${RESTORE_NAME:?set it to the store name to restore to}"
    exec hstream-server restore "$RESTORE_FOLDER"
fi

for folder in $(folders); do
    # A backup without a manifest was not finished.
    [ -e "$folder/manifest.json" ] || rm -rf "$folder"
done
new=$BACKUP_PREFIX-$(date -u +%Y-%m-%d-%H%M%S)
# The command also fails for a backup that lacks records, and older ones must still be removed then.
hstream-server backup "$new" || lacks_records "$new"

# From the newest to the oldest. Until one is known to be complete, every backup that may be is kept.
count=0
complete=
for folder in $(folders | sort -r); do
    count=$((count + 1))
    if [ -z "$complete" ] && ! lacks_records "$folder"; then
        if [ "$folder" = "$new" ] || hstream-server backup --verify "$folder"; then
            complete=$folder
        fi
    elif [ "$count" -gt "$BACKUP_KEEP" ] && [ "$folder" != "$new" ]; then
        rm -rf "$folder"
    fi
done
echo "backups on the volume:"
folders
if lacks_records "$new"; then
    echo "$new lacks records; the last complete backup is: ${complete:-none}" >&2
    exit 1
fi
