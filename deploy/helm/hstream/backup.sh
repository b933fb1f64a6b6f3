#!/bin/sh
# The command of the backup CronJob: writes a backup to /backups, and keeps the newest $BACKUP_KEEP of them.
# With RESTORE_FOLDER and RESTORE_NAME it restores that folder under that store name instead.
set -eu
cd /backups
# A Job that was created by hand may run beside a scheduled one.
exec 9>>.lock
flock 9

folders() {
    find . -maxdepth 1 -name "$BACKUP_PREFIX-????-??-??-??????" | sed 's|^\./||' | sort
}

if [ -n "${RESTORE_FOLDER:-}" ]; then
    export HSTREAM_STORE="${HSTREAM_STORE%/*}/${RESTORE_NAME:?set it to the store name to restore to}"
    exec hstream-server restore "$RESTORE_FOLDER"
fi

for folder in $(folders); do
    # A backup without a manifest was not finished.
    [ -e "$folder/manifest.json" ] || rm -rf "$folder"
done
hstream-server backup "$BACKUP_PREFIX-$(date -u +%Y-%m-%d-%H%M%S)"
folders | head -n "-$BACKUP_KEEP" | xargs -r rm -rf
echo "backups on the volume:"
folders
