//! Takes a consistent snapshot of a running store.
//!
//! The shards and the metadata are read at one instant, so the snapshot is a state that a crash could have left. The
//! batches are read later, through a copy of the indexes. No segment is removed or compacted until then.

use super::super::entry::Entry;
use super::super::log::load;
use super::super::meta::RedbMeta;
use super::super::shard::Shard;
use super::super::shared::Shared;
use super::item::{Item, StoreState};
use crate::{Result, StoreError};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Batches are read in groups of about this size.
const READ_BYTES: u64 = 1 << 20;
const MAX_READ_BATCHES: usize = 1024;

/// A snapshot of a store. While it exists, trims and deletions free no disk space.
#[derive(Debug)]
pub struct Export {
    pin: SegmentPin,
    taken_ms: u64,
    state: StoreState,
    indexes: Vec<(Arc<Shard>, Vec<Entry>)>,
}

/// Keeps all segment files in place.
#[derive(Debug)]
struct SegmentPin(Arc<Shared>);

impl SegmentPin {
    fn new(shared: &Arc<Shared>) -> Result<SegmentPin> {
        // The lock waits for a removal that has already begun.
        let _open = shared.open().ok_or(StoreError::Closed)?;
        shared.pins.fetch_add(1, Ordering::AcqRel);
        Ok(SegmentPin(Arc::clone(shared)))
    }
}

impl Drop for SegmentPin {
    fn drop(&mut self) {
        self.0.pins.fetch_sub(1, Ordering::AcqRel);
        self.0.housekeeping.notify_one();
    }
}

impl Export {
    /// Takes the snapshot. Blocks, and delays the replies to appends while it copies the indexes.
    pub(in crate::embedded) fn take(shared: &Arc<Shared>, meta: &RedbMeta) -> Result<Export> {
        let pin = SegmentPin::new(shared)?;
        let applying = shared.applying.lock();
        let taken_ms = (shared.options.clock)();
        let metadata = meta.snapshot()?;
        let shards = shared.sorted_shards();
        let indexes = shards.iter().map(|shard| (Arc::clone(shard), shard.entries())).collect();
        let shards = shards.iter().map(|shard| shard.snapshot()).collect();
        drop(applying);
        let (last_version, values) = metadata.read()?;
        Ok(Export { pin, taken_ms, state: StoreState { last_version, values, shards }, indexes })
    }

    /// Passes all items to `each`, in order. Blocks. Batches that are damaged on disk are omitted.
    ///
    /// # Errors
    /// The first error of `each`, [`StoreError::Io`] if a segment cannot be read, or [`StoreError::Closed`].
    pub fn for_each<E: From<StoreError>>(self, mut each: impl FnMut(Item) -> Result<(), E>) -> Result<(), E> {
        let Export { pin, taken_ms, state: StoreState { last_version, values, shards }, indexes } = self;
        let entries = indexes.iter().flat_map(|(_, entries)| entries);
        let batch_bytes = entries.map(|entry| u64::from(entry.body_len)).sum();
        each(Item::Summary { taken_ms, last_version, batch_bytes })?;
        values.into_iter().try_for_each(|(key, value)| each(Item::Value(key, value)))?;
        shards.into_iter().try_for_each(|shard| each(Item::Shard(shard)))?;
        for (shard, entries) in indexes {
            let mut rest = entries.as_slice();
            while !rest.is_empty() {
                if pin.0.closing.load(Ordering::Relaxed) {
                    return Err(StoreError::Closed.into());
                }
                let batches = load(&pin.0, &shard, first_group(rest))?;
                // A read stops before a damaged batch, so an empty result means that the first one is damaged.
                rest = rest.get(batches.len().max(1)..).unwrap_or_default();
                batches.into_iter().try_for_each(|batch| each(Item::Batch(shard.spec.shard, batch)))?;
            }
        }
        Ok(())
    }
}

/// Returns the entries of the next read, at least one.
fn first_group(entries: &[Entry]) -> &[Entry] {
    let mut bytes = 0;
    let fits = |entry: &&Entry| {
        let before = bytes;
        bytes += u64::from(entry.body_len);
        before < READ_BYTES
    };
    entries.get(..entries.iter().take(MAX_READ_BATCHES).take_while(fits).count()).unwrap_or(entries)
}
