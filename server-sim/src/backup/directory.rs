//! Backs up and restores a data directory.

use super::catalog::streams_with;
use super::output::{
    PROGRESS_INTERVAL, print_contents, print_line, print_losses, print_progress, print_restored,
    print_written, unfinished,
};
use crate::store::StoreError;
use crate::store::disk::LocalDisk;
use crate::store::embedded::transfer::{Item, RemoteExport};
use crate::store::embedded::{EmbeddedOptions, EmbeddedStore};
use crate::store::jetstream::backup::{BackupError, EmbeddedBackup, Restore};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;

/// Longer than any backup. A backup of a stopped server does not remove expired records from its directory.
const RETENTION_INTERVAL: Duration = Duration::from_secs(365 * 24 * 3600);

/// Asks the running server for a snapshot, or opens the directory if no server runs. Returns the streams of which the
/// backup lacks records.
pub(super) fn back_up(
    runtime: &Runtime,
    directory: &Path,
    serve_damaged: bool,
    folder: &Path,
) -> Result<Vec<String>, String> {
    let shown = directory.display();
    if !LocalDisk::exists(directory) {
        return Err(format!(
            "there is no --store, and {shown} is not a data directory or cannot be read; give the server's --data-dir or \
             --store, see \"Backup\" in docs/reference/server/backups.md"
        ));
    }
    if let Some(export) = RemoteExport::connect(directory).map_err(|error| error.to_string())? {
        print_line(&format!("copying from the running server of {shown} to {}", folder.display()));
        return write(folder, |each| export.for_each(each));
    }
    let disk = LocalDisk::open(directory).map_err(|error| {
        format!(
            "no server offers a backup (one that is starting or of an earlier release does not), and {error}"
        )
    })?;
    let failed = |error: StoreError| format!("cannot read {shown}: {error}");
    let store = runtime.block_on(open_stopped(disk, serve_damaged)).map_err(failed)?;
    print_line(&format!("copying from {shown}, where no server runs, to {}", folder.display()));
    let export = runtime.block_on(store.export()).map_err(failed);
    let written = export.and_then(|export| write(folder, |each| export.for_each(each)));
    runtime.block_on(store.close());
    written
}

/// Opens the directory of a stopped server, without background maintenance.
async fn open_stopped(disk: LocalDisk, serve_damaged: bool) -> Result<EmbeddedStore, StoreError> {
    let options = EmbeddedOptions {
        serve_damaged,
        retention_interval: RETENTION_INTERVAL,
        compaction_bytes_per_sec: 0,
        scrub_bytes_per_sec: 0,
        ..EmbeddedOptions::default()
    };
    EmbeddedStore::open(Arc::new(disk), options).await
}

/// Writes the items that `export` passes to its argument.
fn write(
    folder: &Path,
    export: impl FnOnce(&mut dyn FnMut(Item) -> Result<(), BackupError>) -> Result<(), BackupError>,
) -> Result<Vec<String>, String> {
    let mut backup = EmbeddedBackup::create(folder).map_err(|error| error.to_string())?;
    let began = Instant::now();
    let mut printed = began;
    let mut metadata = Vec::new();
    let exported = export(&mut |item| {
        if let Item::Value(key, found) = &item {
            metadata.push((key.clone(), found.value.clone()));
        }
        if printed.elapsed() >= PROGRESS_INTERVAL {
            printed = Instant::now();
            print_progress(backup.progress());
        }
        backup.add(&item)
    });
    let lost_batches = backup.lost_batches();
    let incomplete =
        streams_with(metadata.iter().map(|(key, value)| (key, value)), &backup.incomplete_shards());
    backup.set_incomplete_streams(incomplete.clone());
    let written = exported.and_then(|()| backup.finish()).map_err(|error| unfinished(error, folder))?;
    print_losses(&incomplete, lost_batches);
    print_written(folder, &written, began.elapsed());
    Ok(incomplete)
}

/// Prepares a data directory that was put back from a snapshot or a copy.
pub(super) fn restore_in_place(
    runtime: &Runtime,
    directory: &Path,
    serve_damaged: bool,
) -> Result<(), String> {
    let shown = directory.display();
    if !LocalDisk::exists(directory) {
        return Err(format!(
            "{shown} is not a data directory or cannot be read, and nothing was changed; restore a backup without --in-place"
        ));
    }
    let restored = runtime.block_on(async {
        open_stopped(LocalDisk::open(directory)?, serve_damaged).await?.restore_in_place().await
    });
    restored.map_err(|error| format!("cannot restore {shown} in place: {error}"))?;
    print_restored(&format!("new records get new ids; start the server with --data-dir {shown}"));
    Ok(())
}

pub(super) fn restore(backup: &Restore, directory: &Path) -> Result<(), String> {
    let shown = directory.display();
    print_contents("restoring", backup, &format!(" to {shown}"));
    backup.put_into_directory(directory).map_err(|error| format!("cannot restore to {shown}: {error}"))?;
    print_restored(&format!("start the server with --data-dir {shown}"));
    Ok(())
}
