//! Verifies a backup of an embedded store, and restores it into a data directory.

use super::files::{Batches, RECORD_FILES, STATE_FILE, file_of, item_in, records_file};
use crate::backup::error::BackupError;
use crate::backup::listed_file::ListedFile;
use crate::backup::manifest::Manifest;
use bytes::Bytes;
use hstream_store::disk::Disk;
use hstream_store::embedded::EmbeddedOptions;
use hstream_store::embedded::transfer::{Import, Item, ShardSnapshot, StoreState};
use hstream_store::{FIRST_LSN, ShardId};
use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

/// A backup of an embedded store whose files have all been read and verified.
#[derive(Debug)]
pub struct VerifiedExport {
    pub(super) folder: PathBuf,
    pub(super) state: StoreState,
    /// The files with batches, by number.
    pub(super) records: Vec<ListedFile>,
    /// The shards that have batches.
    sizes: HashMap<ShardId, ShardSize>,
    /// The size of the largest batch in bytes.
    pub(super) largest_batch: usize,
}

/// The batches of a shard.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ShardSize {
    pub batches: u64,
    pub bytes: u64,
}

impl VerifiedExport {
    /// Reads and verifies every file.
    pub fn read(folder: &Path, manifest: &Manifest) -> Result<VerifiedExport, BackupError> {
        let listed = |name: &str| ListedFile::find(folder, &manifest.files, name);
        let misplaced = |path: &Path| Err(BackupError::damaged(path, "an entry is out of place"));
        let path = folder.join(STATE_FILE);
        let mut state = StoreState::default();
        listed(STATE_FILE)?.verify(|message| {
            match item_in(&path, message)? {
                Item::Summary { last_version, .. } => state.last_version = last_version,
                Item::Value(key, value) if (1..=state.last_version).contains(&value.version) => {
                    state.values.push((key, value));
                }
                Item::Shard(shard) if is_next(&state.shards, &shard) => state.shards.push(shard),
                _ => return misplaced(&path),
            }
            Ok(())
        })?;
        let mut sizes = HashMap::<ShardId, ShardSize>::new();
        let mut largest_batch = 0;
        let records = (0..RECORD_FILES).map(|number| listed(&records_file(number)));
        let records: Vec<ListedFile> = records.collect::<Result<_, _>>()?;
        for (number, file) in (0..).zip(&records) {
            let path = file.path.as_path();
            let mut previous = (0, 0);
            file.verify(|message| {
                let Item::Batch(id, batch) = item_in(path, message)? else { return misplaced(path) };
                let shard = state.shards.binary_search_by_key(&id, |shard| shard.spec.shard).ok();
                let shard = shard.and_then(|at| state.shards.get(at));
                let is_live = shard.is_some_and(|shard| shard.trimmed < batch.lsn && batch.lsn <= shard.tail);
                if !is_live || file_of(id) != number || (id, batch.lsn) <= previous {
                    return misplaced(path);
                }
                previous = (id, batch.lsn);
                let size = sizes.entry(id).or_default();
                size.batches += 1;
                size.bytes += batch.bytes.len() as u64;
                largest_batch = batch.bytes.len().max(largest_batch);
                Ok(())
            })?;
        }
        Ok(VerifiedExport { folder: folder.to_owned(), state, records, sizes, largest_batch })
    }

    pub(super) fn size_of(&self, shard: ShardId) -> ShardSize {
        self.sizes.get(&shard).copied().unwrap_or_default()
    }

    /// Returns the number of batches that the store had lost to damage.
    pub fn lost_batches(&self) -> u64 {
        self.state.shards.iter().map(|shard| self.lost_in(shard)).fold(0, u64::saturating_add)
    }

    /// Returns the shards of those batches.
    pub fn incomplete_shards(&self) -> BTreeSet<ShardId> {
        self.state
            .shards
            .iter()
            .filter(|shard| self.lost_in(shard) > 0)
            .map(|shard| shard.spec.shard)
            .collect()
    }

    fn lost_in(&self, shard: &ShardSnapshot) -> u64 {
        shard.tail - shard.trimmed - self.size_of(shard.spec.shard).batches
    }

    /// Returns the keys and values of the metadata.
    pub fn values(&self) -> Vec<(String, Bytes)> {
        self.state.values.iter().map(|(key, found)| (key.clone(), found.value.clone())).collect()
    }

    /// Writes the store to an empty disk. Blocks.
    pub fn restore(&self, disk: &dyn Disk) -> Result<(), BackupError> {
        let mut import = Import::begin(disk, &self.state, EmbeddedOptions::default().segment_bytes)?;
        for file in &self.records {
            let mut batches = Batches::open(file)?;
            while let Some((shard, batch)) = batches.next()? {
                import.add(shard, &batch)?;
            }
        }
        Ok(import.finish()?)
    }
}

/// Whether a shard is plausible and follows the `earlier` ones in id order.
fn is_next(earlier: &[ShardSnapshot], shard: &ShardSnapshot) -> bool {
    (FIRST_LSN - 1..=shard.tail).contains(&shard.trimmed)
        && shard.tail < 2 * FIRST_LSN
        && earlier.last().is_none_or(|last| last.spec.shard < shard.spec.shard)
}
