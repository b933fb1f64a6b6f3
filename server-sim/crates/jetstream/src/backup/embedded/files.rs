//! The files of a backup of an embedded store.

use crate::backup::archive::Stored;
use crate::backup::error::BackupError;
use crate::backup::listed_file::{CheckedMessages, ListedFile};
use hstream_store::embedded::transfer::Item;
use hstream_store::{ShardId, StoredBatch};
use std::path::{Path, PathBuf};

/// The file with the metadata and the shards.
pub(super) const STATE_FILE: &str = "state.zst";
/// The number of files with batches, and of the lanes that they become.
pub(super) const RECORD_FILES: u32 = 8;

/// Returns the name of a file with batches.
pub(super) fn records_file(number: u32) -> String {
    format!("records-{number}.zst")
}

/// Returns the number of the file with a shard's batches.
pub(super) fn file_of(shard: ShardId) -> u32 {
    (shard % u64::from(RECORD_FILES)) as u32
}

/// Decodes the item in a message of the file at `path`.
pub(super) fn item_in(path: &Path, message: &Stored) -> Result<Item, BackupError> {
    Item::decode(&message.payload).ok_or_else(|| BackupError::damaged(path, "an entry cannot be decoded"))
}

/// Reads the batches of a verified file.
pub(super) struct Batches {
    path: PathBuf,
    messages: CheckedMessages,
}

impl Batches {
    pub fn open(file: &ListedFile) -> Result<Batches, BackupError> {
        Ok(Batches { path: file.path.clone(), messages: file.open()? })
    }

    /// Returns the next batch, or `None` at the end of an intact file.
    pub fn next(&mut self) -> Result<Option<(ShardId, StoredBatch)>, BackupError> {
        match self.messages.next().map(|message| item_in(&self.path, &message?)).transpose()? {
            Some(Item::Batch(shard, batch)) => Ok(Some((shard, batch))),
            Some(_) => Err(self.changed()),
            None => Ok(None),
        }
    }

    /// Returns the error for content that differs from what was verified.
    pub fn changed(&self) -> BackupError {
        BackupError::damaged(&self.path, "it has changed since it was verified")
    }
}
