//! Writes the export of an embedded store into a backup folder.

use super::files::{RECORD_FILES, STATE_FILE, file_of, records_file};
use crate::backup::archive::{ArchiveWriter, Stored, create_folder};
use crate::backup::error::BackupError;
use crate::backup::manifest::{Manifest, ManifestEntry, Origin, Written};
use crate::backup::progress::Progress;
use chrono::{DateTime, SecondsFormat};
use hstream_store::embedded::transfer::Item;
use hstream_store::{ShardId, id_jumps};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

/// A backup of an embedded store in progress. All calls block.
pub struct EmbeddedBackup {
    folder: PathBuf,
    state: ItemFile,
    records: Vec<ItemFile>,
    progress: Progress,
    taken_ms: u64,
    /// By shard, the untrimmed batches that have not been added.
    missing: BTreeMap<ShardId, u64>,
    incomplete_streams: Vec<String>,
    has_id_jumps: bool,
}

struct ItemFile {
    name: String,
    file: ArchiveWriter,
    items: u64,
}

impl ItemFile {
    fn create(folder: &Path, name: String) -> Result<ItemFile, BackupError> {
        Ok(ItemFile { file: ArchiveWriter::create(&folder.join(&name))?, name, items: 0 })
    }

    fn write(&mut self, item: &Item) -> Result<(), BackupError> {
        self.items += 1;
        self.file.write(&Stored { seq: self.items, payload: item.encode().into(), ..Stored::default() })
    }

    fn finish(self) -> Result<ManifestEntry, BackupError> {
        Ok(ManifestEntry::new(self.name, self.file.finish()?, self.items, self.items))
    }
}

impl std::fmt::Debug for EmbeddedBackup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EmbeddedBackup").field("folder", &self.folder).finish_non_exhaustive()
    }
}

impl EmbeddedBackup {
    /// Creates the folder and its files.
    ///
    /// # Errors
    /// [`BackupError`] if the folder is unusable or not empty.
    pub fn create(folder: &Path) -> Result<EmbeddedBackup, BackupError> {
        create_folder(folder)?;
        let state = ItemFile::create(folder, STATE_FILE.to_owned())?;
        let records = (0..RECORD_FILES).map(|number| ItemFile::create(folder, records_file(number)));
        let records = records.collect::<Result<_, _>>()?;
        let progress = Progress::default();
        Ok(EmbeddedBackup {
            folder: folder.to_owned(),
            state,
            records,
            progress,
            taken_ms: 0,
            missing: BTreeMap::new(),
            incomplete_streams: Vec::new(),
            has_id_jumps: false,
        })
    }

    /// Returns the progress counters.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// After the last item, returns the number of batches that the store had lost to damage.
    pub fn lost_batches(&self) -> u64 {
        self.missing.values().sum()
    }

    /// After the last item, returns the shards of those batches.
    pub fn incomplete_shards(&self) -> BTreeSet<ShardId> {
        self.missing.iter().filter(|(_, batches)| **batches > 0).map(|(shard, _)| *shard).collect()
    }

    /// Sets the names of their streams for the manifest.
    pub fn set_incomplete_streams(&mut self, names: Vec<String>) {
        self.incomplete_streams = names;
    }

    /// Adds the next item of an export.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn add(&mut self, item: &Item) -> Result<(), BackupError> {
        let mut file = None;
        match item {
            Item::Summary { taken_ms, batch_bytes, .. } => {
                self.taken_ms = *taken_ms;
                self.progress.total.store(*batch_bytes, Ordering::Relaxed);
            }
            Item::Value(key, _) => self.has_id_jumps |= key.starts_with(id_jumps::PREFIX),
            Item::Shard(shard) => {
                self.missing.insert(shard.spec.shard, shard.tail.saturating_sub(shard.trimmed));
            }
            Item::Batch(shard, batch) => {
                if let Some(missing) = self.missing.get_mut(shard) {
                    *missing = missing.saturating_sub(1);
                }
                self.progress.copied.fetch_add(batch.bytes.len() as u64, Ordering::Relaxed);
                file = self.records.get_mut(file_of(*shard) as usize);
            }
        }
        file.unwrap_or(&mut self.state).write(item)
    }

    /// Finishes the files and then writes the manifest.
    ///
    /// # Errors
    /// [`BackupError::File`].
    pub fn finish(self) -> Result<Written, BackupError> {
        let incomplete_shards = Some(self.incomplete_shards());
        let files = [self.state].into_iter().chain(self.records).map(ItemFile::finish);
        let files = files.collect::<Result<_, _>>()?;
        let taken = i64::try_from(self.taken_ms).ok().and_then(DateTime::from_timestamp_millis);
        let taken = taken.unwrap_or_default().to_rfc3339_opts(SecondsFormat::Secs, true);
        Manifest {
            origin: Origin::Embedded,
            incomplete_streams: self.incomplete_streams,
            incomplete_shards,
            has_id_jumps: self.has_id_jumps,
            ..Manifest::new(taken, String::new(), files)
        }
        .write(&self.folder)
    }
}
