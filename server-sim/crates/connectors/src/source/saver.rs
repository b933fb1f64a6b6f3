//! Writes a source's states to the metadata store, one write at a time.

use crate::airbyte::Changes;
use crate::run::Failure;
use futures::future::BoxFuture;
use hstream_store::StoreError;
use hstream_task::CheckpointStore;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Minimum interval between writes. A source may send a state with every record, and a lost state
/// only causes duplicates.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// The entries of a completed write, and the target streams that they cover.
pub(super) type Saved = (Changes, BTreeSet<String>);

/// Saves the newest states while the run goes on.
pub(super) struct Saver {
    saved: CheckpointStore,
    /// The entries for the next write, with only the last value of each key.
    changes: Changes,
    /// The target streams that `changes` cover.
    streams: BTreeSet<String>,
    held: usize,
    writing: Option<BoxFuture<'static, Result<Saved, Failure>>>,
    due: Instant,
}

impl Saver {
    pub fn new(saved: CheckpointStore) -> Saver {
        let changes = Changes::new();
        let streams = BTreeSet::new();
        Saver { saved, changes, streams, held: 0, writing: None, due: Instant::now() }
    }

    /// Queues entries that cover the given target streams.
    pub fn add(&mut self, changes: Changes, streams: impl IntoIterator<Item = String>) {
        for (key, value) in changes {
            if let Some(position) = self.changes.iter().position(|(known, _)| *known == key) {
                let (_, old) = self.changes.remove(position);
                self.held -= old.len();
            }
            self.held += value.len();
            self.changes.push((key, value));
        }
        self.streams.extend(streams);
    }

    /// Returns the bytes that are not stored yet.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Whether everything is saved.
    pub fn is_idle(&self) -> bool {
        self.writing.is_none() && self.changes.is_empty()
    }

    /// Skips the delay before the next write.
    pub fn hurry(&mut self) {
        self.due = Instant::now();
    }

    /// Writes the queued entries and returns them.
    ///
    /// Cancel safe: the next call continues the write. Never resolves if the queue is empty.
    pub async fn work(&mut self) -> Result<Saved, Failure> {
        if self.writing.is_none() {
            if self.changes.is_empty() {
                return std::future::pending().await;
            }
            sleep_until(self.due).await;
        }
        let writing = self.writing.get_or_insert_with(|| {
            self.due = Instant::now() + SAVE_INTERVAL;
            let changes = std::mem::take(&mut self.changes);
            let streams = std::mem::take(&mut self.streams);
            Box::pin(save(self.saved.clone(), changes, streams))
        });
        let outcome = writing.await;
        self.writing = None;
        self.held = self.changes.iter().map(|(_, value)| value.len()).sum();
        outcome
    }
}

async fn save(saved: CheckpointStore, changes: Changes, streams: BTreeSet<String>) -> Result<Saved, Failure> {
    match saved.put_with_retry(changes.clone()).await {
        Ok(()) => Ok((changes, streams)),
        Err(StoreError::Conflict { .. }) => Err(Failure::lost()),
        Err(error) => Err(Failure::passing(format!("the state of the source cannot be saved: {error}"))),
    }
}
