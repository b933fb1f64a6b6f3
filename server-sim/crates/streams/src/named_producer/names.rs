//! The producer names of one stream, stored as one metadata value. This module performs no I/O.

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
    pub name: String,
    /// The epoch of the name's first instance. Batches of lower epochs belong to an earlier name in this slot.
    pub first_epoch: u32,
    pub epoch: u32,
    pub instance: u64,
    pub opened_ms: u64,
    /// The time of the stream's last loss of stamps before the name's first instance, or 0.
    pub earlier_loss_ms: u64,
}

impl Names {
    pub fn find(&self, name: &str) -> Option<usize> {
        self.slots.iter().position(|slot| slot.name == name)
    }

    pub fn has_expired(&self, name: &str) -> bool {
        self.expired.contains(&hash(name))
    }

    /// Starts an instance of `name` in a slot, which is either in use or the first free one. Another name in the slot
    /// expires. A new name ignores the losses of stamps up to `loss_ms`.
    pub fn start(&mut self, at: usize, name: &str, instance: u64, now_ms: u64, loss_ms: u64) -> Slot {
        let previous = self.slots.get(at);
        // Epochs follow the clock. They then also exceed those in a restored log that is newer than its metadata.
        let by_clock = u32::try_from((now_ms / 1000).saturating_sub(EPOCH_ORIGIN_SECS)).unwrap_or_default();
        let epoch = previous.map_or(0, |slot| slot.epoch).saturating_add(1).max(by_clock);
        let (first_epoch, earlier_loss_ms) = previous
            .filter(|slot| slot.name == name)
            .map_or((epoch, loss_ms), |slot| (slot.first_epoch, slot.earlier_loss_ms));
        let started =
            Slot { name: name.to_owned(), first_epoch, epoch, instance, opened_ms: now_ms, earlier_loss_ms };
        match self.slots.get_mut(at) {
            Some(slot) => {
                let previous = std::mem::replace(slot, started.clone());
                if previous.name != name {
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

fn hash(name: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64(name.as_bytes())
}
