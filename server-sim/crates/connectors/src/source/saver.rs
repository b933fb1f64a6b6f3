//! States on their way into the metadata store, one write at a time.

use crate::airbyte::Changes;
use crate::run::Failure;
use futures::future::BoxFuture;
use hstream_store::StoreError;
use hstream_task::CheckpointStore;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Time between two writes. A source may send a state with every record, and all that a crash costs are repeats.
const SAVE_INTERVAL: Duration = Duration::from_millis(200);

/// Saves the newest states while the run goes on.
pub(super) struct Saver {
    saved: CheckpointStore,
    /// What is written next; of each key the last value only.
    changes: Changes,
    /// Streams of ours whose position is in `changes`.
    streams: BTreeSet<String>,
    held: usize,
    writing: Option<BoxFuture<'static, Result<BTreeSet<String>, Failure>>>,
    due: Instant,
}

impl Saver {
    pub fn new(saved: CheckpointStore) -> Saver {
        let (changes, streams) = (Changes::new(), BTreeSet::new());
        Saver { saved, changes, streams, held: 0, writing: None, due: Instant::now() }
    }

    /// Adds what is to be saved of these streams.
    pub fn add(&mut self, changes: Changes, streams: impl IntoIterator<Item = String>) {
        for (key, value) in changes {
            if let Some(place) = self.changes.iter().position(|(known, _)| *known == key) {
                let (_, old) = self.changes.remove(place);
                self.held -= old.len();
            }
            self.held += value.len();
            self.changes.push((key, value));
        }
        self.streams.extend(streams);
    }

    /// Bytes that are not saved.
    pub fn held(&self) -> usize {
        self.held
    }

    /// Whether everything is saved.
    pub fn is_idle(&self) -> bool {
        self.writing.is_none() && self.changes.is_empty()
    }

    /// Writes at once from now on.
    pub fn hurry(&mut self) {
        self.due = Instant::now();
    }

    /// Writes what there is, and returns the streams whose position is saved. Cancel safe: the next call goes on. Pends for good if
    /// there is nothing to write.
    pub async fn work(&mut self) -> Result<BTreeSet<String>, Failure> {
        if self.writing.is_none() {
            if self.changes.is_empty() {
                return std::future::pending().await;
            }
            sleep_until(self.due).await;
        }
        let writing = self.writing.get_or_insert_with(|| {
            self.due = Instant::now() + SAVE_INTERVAL;
            let (changes, streams) = (std::mem::take(&mut self.changes), std::mem::take(&mut self.streams));
            Box::pin(save(self.saved.clone(), changes, streams))
        });
        let outcome = writing.await;
        self.writing = None;
        self.held = self.changes.iter().map(|(_, value)| value.len()).sum();
        outcome
    }
}

async fn save(
    saved: CheckpointStore,
    changes: Changes,
    streams: BTreeSet<String>,
) -> Result<BTreeSet<String>, Failure> {
    match saved.put_with_retry(changes).await {
        Ok(()) => Ok(streams),
        Err(StoreError::Conflict { .. }) => Err(Failure::lost()),
        Err(error) => Err(Failure::passing(format!("the state of the source cannot be saved: {error}"))),
    }
}
