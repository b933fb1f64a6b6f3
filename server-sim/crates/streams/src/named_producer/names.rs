//! The producer names of one stream, stored as one metadata value. This module performs no I/O.

use hstream_store::named_producer::NamedPosition;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// Number of expired names that a stream remembers, in order to refuse them.
const MAX_EXPIRED_NAMES: usize = 5_000;
/// 2026-01-01 in seconds since the Unix epoch. Epochs count from here.
const EPOCH_ORIGIN_SECS: u64 = 1_767_225_600;

/// The names in use, and those that have expired.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Names {
    /// Indexed by slot.
    pub slots: Vec<Slot>,
    /// Hashes of the names, oldest first.
    expired: VecDeque<u64>,
}

/// A name and its latest instance.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Slot {
    /// Empty after a deletion. The slot keeps its epoch, which fences the deleted name's instances.
    pub name: String,
    /// The epoch of the name's first instance. Batches of lower epochs belong to an earlier name in this slot.
    pub first_epoch: u32,
    pub epoch: u32,
    pub instance: u64,
    pub opened_ms: u64,
    /// The time of the stream's last loss of stamps before the name's first instance, or 0.
    pub earlier_loss_ms: u64,
}

impl Slot {
    pub fn is_free(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether this name has stored the batch, and not an earlier name in the slot.
    pub fn has_stored(&self, batch: &NamedPosition) -> bool {
        batch.epoch >= self.first_epoch
    }

    /// Whether the name's highest number in a shard is unknown. `last` is its last known batch there, and `lost_ms`
    /// the time of the shard's last loss of stamps.
    pub fn has_lost_numbers(&self, last: Option<NamedPosition>, lost_ms: Option<u64>) -> bool {
        let known_until_ms = last.map_or(0, |last| last.time_ms).max(self.earlier_loss_ms);
        lost_ms.is_some_and(|lost_ms| lost_ms > known_until_ms)
    }

    /// Raises the epoch without starting an instance, which makes all instances earlier ones.
    pub fn supersede(&mut self, now_ms: u64) {
        // A retried open must not get the new epoch.
        (self.epoch, self.instance) = (next_epoch(self.epoch, now_ms), rand::random());
    }

    /// Removes the name. A node without deletions takes the slot for that of an idle name.
    pub fn release(&mut self) {
        (self.name, self.first_epoch, self.opened_ms) = (String::new(), self.epoch, 0);
    }
}

impl Names {
    pub fn find(&self, name: &str) -> Option<usize> {
        self.slots.iter().position(|slot| slot.name == name)
    }

    pub fn has_expired(&self, name: &str) -> bool {
        self.expired.contains(&hash(name))
    }

    /// Lets an expired name be used again. Returns whether it had expired.
    pub fn forget_expired(&mut self, name: &str) -> bool {
        let before = self.expired.len();
        let forgotten = hash(name);
        self.expired.retain(|expired| *expired != forgotten);
        self.expired.len() < before
    }

    /// Returns a slot that a new name can have without making another one expire.
    pub fn free_slot(&self, max_slots: usize) -> Option<usize> {
        let unused = Some(self.slots.len()).filter(|count| *count < max_slots);
        self.slots.iter().position(Slot::is_free).or(unused)
    }

    /// Starts an instance of `name` in a slot, which is either in use or the first free one. Another name in the slot
    /// expires. A new name ignores the losses of stamps up to `loss_ms`.
    pub fn start(&mut self, at: usize, name: &str, instance: u64, now_ms: u64, loss_ms: u64) -> Slot {
        let previous = self.slots.get(at);
        let epoch = next_epoch(previous.map_or(0, |slot| slot.epoch), now_ms);
        let (first_epoch, earlier_loss_ms) = previous
            .filter(|slot| slot.name == name)
            .map_or((epoch, loss_ms), |slot| (slot.first_epoch, slot.earlier_loss_ms));
        let started =
            Slot { name: name.to_owned(), first_epoch, epoch, instance, opened_ms: now_ms, earlier_loss_ms };
        match self.slots.get_mut(at) {
            Some(slot) => {
                let previous = std::mem::replace(slot, started.clone());
                if previous.name != name && !previous.is_free() {
                    self.expire(&previous.name);
                }
            }
            None => self.slots.push(started.clone()),
        }
        started
    }

    fn expire(&mut self, name: &str) {
        if self.expired.len() == MAX_EXPIRED_NAMES {
            self.expired.pop_front();
        }
        self.expired.push_back(hash(name));
    }
}

/// Epochs follow the clock. They then also exceed those in a restored log that is newer than its metadata.
fn next_epoch(previous: u32, now_ms: u64) -> u32 {
    let by_clock = u32::try_from((now_ms / 1000).saturating_sub(EPOCH_ORIGIN_SECS)).unwrap_or_default();
    previous.saturating_add(1).max(by_clock)
}

fn hash(name: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name.as_bytes())
}
