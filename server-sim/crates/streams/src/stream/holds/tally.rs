//! The count of the records that each reader has lost: in this node's memory, and in the metadata store.

use super::super::index::encode;
use super::read_counter::ReadCounter;
use super::reader::ReaderId;
use super::removals::{Losses, ReadCursor, Sample};
use crate::error::Result;
use hstream_store::{Expect, MetaMirror, MetaStore, ShardId, Versioned, concurrently};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio::time::Instant;

/// Key prefix of the stored losses.
const REMOVED: &str = "removed-unread/";

/// What this node knows about the removed records of a reader.
#[derive(Debug, Default)]
pub(in crate::stream) struct Tally {
    /// Held during a sample.
    pub sampling: tokio::sync::Mutex<()>,
    saving: tokio::sync::Mutex<()>,
    state: Mutex<TallyState>,
}

#[derive(Debug, Default)]
pub(in crate::stream) struct TallyState {
    /// The reader's generation at the last sample. `None` unless this node counts for the reader.
    pub generation: Option<u64>,
    pub samples: HashMap<ShardId, Sample>,
    /// The stored cursors, which do not change while the reader is not running.
    pub stored: Option<Vec<ReadCursor>>,
    pub run: Option<Arc<ReadCounter>>,
    /// Whether the reader has met a gap since its last sample.
    pub is_due: bool,
    /// When the last run was found to have ended.
    pub stopped_at: Option<Instant>,
    /// The reader's losses, if the store does not have them yet.
    unsaved: Option<Losses>,
    /// The records that this node has counted.
    pub counted: u64,
    /// The time of the last warning, and the count by then.
    pub logged: Option<(Instant, u64)>,
    /// The count when the reader's application was last told of its losses.
    pub told: Option<u64>,
}

impl TallyState {
    /// Discards the samples unless they are of this generation. Returns whether there were any of another one.
    pub fn restart(&mut self, generation: Option<u64>) -> bool {
        if self.generation == generation {
            return false;
        }
        (self.samples, self.stored) = (HashMap::new(), None);
        std::mem::replace(&mut self.generation, generation).is_some()
    }

    /// Returns whether the reader was not running at the last sample.
    pub fn is_stopped(&self) -> bool {
        self.run.is_none() && self.stored.is_some()
    }
}

impl Tally {
    pub fn state(&self) -> MutexGuard<'_, TallyState> {
        self.state.lock()
    }
}

/// The tallies of all readers.
#[derive(Debug)]
pub(in crate::stream) struct Tallies {
    local: Mutex<HashMap<ReaderId, Arc<Tally>>>,
    stored: Arc<MetaMirror<BTreeMap<String, Versioned>>>,
    /// Signals that a reader may need a first sample.
    pub changed: Arc<Notify>,
}

fn key(reader: &ReaderId) -> String {
    format!("{REMOVED}{}/{}/{}", reader.kind, reader.instance, reader.name)
}

impl Tallies {
    pub async fn open(meta: Arc<dyn MetaStore>) -> Result<Tallies> {
        let stored = MetaMirror::open(meta, &[REMOVED], BTreeMap::<String, Versioned>::new()).await?;
        Ok(Tallies { local: Mutex::default(), stored, changed: Arc::default() })
    }

    pub fn get(&self, reader: &ReaderId) -> Option<Arc<Tally>> {
        self.local.lock().get(reader).cloned()
    }

    pub fn get_or_create(&self, reader: &ReaderId) -> Arc<Tally> {
        self.local.lock().entry(reader.clone()).or_default().clone()
    }

    /// Returns the losses that any node has counted for a reader.
    pub fn losses(&self, reader: &ReaderId) -> Losses {
        let unsaved = self.get(reader).and_then(|tally| tally.state().unsaved.clone());
        let stored = self.stored.read().get(&key(reader)).map(|found| Losses::decode(&found.value));
        stored.into_iter().chain(unsaved).max_by_key(|losses| losses.total.records).unwrap_or_default()
    }

    /// Changes a reader's losses in memory. The caller must hold [`Tally::sampling`].
    pub fn count(&self, reader: &ReaderId, tally: &Tally, change: impl FnOnce(&mut Losses)) {
        let before = self.losses(reader);
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            let mut state = tally.state();
            state.counted += after.total.records - before.total.records;
            state.unsaved = Some(after);
        }
    }

    /// Stores a reader's losses if they have changed. It writes the total, so a repeated write counts nothing twice.
    pub async fn save(&self, reader: &ReaderId, tally: &Tally) -> Result<()> {
        let _guard = tally.saving.lock().await;
        let Some(unsaved) = tally.state().unsaved.clone() else { return Ok(()) };
        let value = encode(&self.losses(reader))?;
        self.stored.put(&key(reader), value, Expect::Any).await?;
        tally.state().unsaved.take_if(|now| *now == unsaved);
        Ok(())
    }

    /// Removes the tallies of deleted readers. `current` lists the readers again, if `known` lacks any.
    pub async fn remove_orphans(
        &self,
        known: Vec<ReaderId>,
        current: impl Future<Output = Result<Vec<ReaderId>>>,
    ) -> Result<()> {
        let mut orphans: HashSet<String> = self.stored.read().keys().cloned().collect();
        orphans.extend(self.local.lock().keys().map(key));
        known.iter().for_each(|reader| _ = orphans.remove(&key(reader)));
        if orphans.is_empty() {
            return Ok(());
        }
        current.await?.iter().for_each(|reader| _ = orphans.remove(&key(reader)));
        self.local.lock().retain(|reader, _| !orphans.contains(&key(reader)));
        orphans.retain(|key| self.stored.read().contains_key(key));
        Ok(concurrently::delete_all(&**self.stored.meta(), Vec::from_iter(orphans)).await?)
    }
}
