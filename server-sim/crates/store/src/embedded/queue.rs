//! The queue from the log's callers to its writer thread.

use super::shard::Shard;
use crate::condition::Priority;
use crate::{Lsn, ProducerStamp, Result, ShardId, ShardSpec, StoreError};
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, oneshot};

/// A queued write.
#[derive(Debug)]
pub enum Item {
    /// A batch. The shard holds its waiters.
    Batch(BatchItem),
    /// A creation, deletion, trim or change of shards.
    Control(ControlItem),
}

/// A batch that has been assigned an LSN.
#[derive(Debug)]
pub struct BatchItem {
    pub shard: Arc<Shard>,
    pub generation: u64,
    pub lsn: Lsn,
    pub time_ms: u64,
    pub records: u32,
    pub producer: Option<ProducerStamp>,
    pub bytes: Bytes,
    pub body_crc: u32,
    pub priority: Priority,
    /// Queue capacity, released when the batch is durable or rejected.
    pub _room: OwnedSemaphorePermit,
}

/// A queued control operation.
#[derive(Debug)]
pub struct ControlItem {
    pub control: Control,
    pub done: oneshot::Sender<Result<()>>,
    pub _room: OwnedSemaphorePermit,
    /// Excludes other creations and deletions, even if the caller is cancelled.
    pub _exclusive: Option<OwnedMutexGuard<()>>,
}

/// A control operation.
#[derive(Debug)]
pub enum Control {
    Create(Vec<ShardSpec>),
    Delete(Vec<Arc<Shard>>),
    /// Last removed LSN of each shard.
    Trim(Vec<(ShardId, Lsn)>),
    Retention(RetentionChange),
}

/// A new retention for some shards. It has no frame: the snapshot of a new segment stores it.
#[derive(Debug)]
pub struct RetentionChange {
    pub shards: Vec<ShardId>,
    pub secs: u32,
    pub revision: u64,
}

impl Item {
    /// Returns the approximate size on disk.
    pub fn bytes(&self) -> usize {
        super::frame::HEADER_LEN
            + match self {
                Item::Batch(batch) => batch.bytes.len(),
                Item::Control(item) => match &item.control {
                    Control::Create(specs) => specs.len() * 12,
                    Control::Delete(shards) => shards.len() * 8,
                    Control::Trim(trims) => trims.len() * 16,
                    Control::Retention(_) => 0,
                },
            }
    }
}

/// A closable queue. The permits that its items hold bound its size.
#[derive(Debug, Default)]
pub struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    items: VecDeque<Item>,
    closing: bool,
    stopped: Option<StoreError>,
}

impl Queue {
    /// Adds an item, unless the queue has ended.
    pub fn push(&self, item: Item) -> Result<()> {
        let mut state = self.state.lock();
        if let Some(error) = &state.stopped {
            return Err(error.clone());
        }
        if state.closing {
            return Err(StoreError::Closed);
        }
        state.items.push_back(item);
        self.wake.notify_one();
        Ok(())
    }

    /// Returns the error that stopped the queue, if any.
    pub fn stopped(&self) -> Option<StoreError> {
        self.state.lock().stopped.clone()
    }

    /// Rejects new items. Queued items are still written.
    pub fn close(&self) {
        self.state.lock().closing = true;
        self.wake.notify_all();
    }

    /// Stops the queue immediately and returns its items. The first error is kept.
    pub fn stop(&self, error: StoreError) -> VecDeque<Item> {
        let mut state = self.state.lock();
        state.stopped.get_or_insert(error);
        std::mem::take(&mut state.items)
    }

    /// Waits for items and takes up to `max_bytes` of them, but at least one.
    ///
    /// Returns `None` when the queue is closed and empty.
    pub fn take(&self, max_bytes: usize) -> Option<Vec<Item>> {
        let mut state = self.state.lock();
        while state.items.is_empty() {
            if state.closing || state.stopped.is_some() {
                return None;
            }
            self.wake.wait(&mut state);
        }
        let mut taken = Vec::new();
        let mut bytes = 0;
        while let Some(item) = state.items.front() {
            bytes += item.bytes();
            if !taken.is_empty() && bytes > max_bytes {
                break;
            }
            taken.extend(state.items.pop_front());
        }
        Some(taken)
    }
}

/// Fails all `items` with `error`, and returns the error.
pub fn fail(items: impl IntoIterator<Item = Item>, error: StoreError) -> StoreError {
    for item in items {
        match item {
            Item::Batch(batch) => batch.shard.fail_generation(batch.generation, &error),
            Item::Control(item) => refuse_control(item, &error),
        }
    }
    error
}

fn refuse_control(item: ControlItem, error: &StoreError) {
    if let Control::Delete(shards) = &item.control {
        shards.iter().for_each(|shard| shard.state().deleting = false);
    }
    let _ = item.done.send(Err(error.clone()));
}
