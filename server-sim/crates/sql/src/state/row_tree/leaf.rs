//! The leaves of the tree, which hold their entries in one buffer.

use super::meter::{Charge, Meter};
use super::probe::Probe;
use std::sync::Arc;

/// A leaf of several entries splits above this size.
pub(super) const MAX_LEAF_BYTES: usize = if cfg!(test) { 256 } else { 4096 };
/// A longer value has its own allocation, which the copies of a leaf share.
const MAX_INLINE_BYTES: usize = MAX_LEAF_BYTES / 8;
/// The spare capacity after a buffer grows. Doubling would waste a quarter of the memory.
const SPARE_BYTES: usize = MAX_LEAF_BYTES / 8;
/// The slot of an entry, and its share of the branches and of spare capacity.
const ENTRY_OVERHEAD: usize = size_of::<Slot>() + 12;

/// The estimated memory of an entry.
pub(super) fn entry_bytes(key: &[u8], value: &[u8]) -> usize {
    key.len() + value.len() + ENTRY_OVERHEAD
}

#[derive(Debug, Clone, Copy)]
struct Slot {
    /// The end of the entry in the buffer. The entry has its key, and then its value unless that is large.
    end: u32,
    inline_bytes: u16,
    part: u8,
    is_large: bool,
}

#[derive(Debug)]
struct LargeValue {
    bytes: Box<[u8]>,
    _charge: Charge,
}

#[derive(Debug, Clone)]
pub(super) struct Leaf {
    /// The entries in key order, without gaps.
    bytes: Vec<u8>,
    slots: Vec<Slot>,
    /// In the order of their slots.
    large: Vec<Arc<LargeValue>>,
    charge: Charge,
}

impl Leaf {
    pub(super) fn new(meter: &Arc<Meter>) -> Leaf {
        Leaf { bytes: Vec::new(), slots: Vec::new(), large: Vec::new(), charge: Charge::new(meter, 0) }
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The memory without that of large values.
    pub(super) fn size(&self) -> usize {
        self.bytes.len() + self.slots.len() * ENTRY_OVERHEAD
    }

    #[inline]
    fn start(&self, index: usize) -> usize {
        if index == 0 { 0 } else { self.slots[index - 1].end as usize }
    }

    fn large_before(&self, index: usize) -> usize {
        match self.large.len() {
            0 => 0,
            all if all == self.slots.len() => index,
            _ => self.slots[..index].iter().filter(|slot| slot.is_large).count(),
        }
    }

    #[inline]
    pub(super) fn entry(&self, index: usize) -> (&[u8], &[u8]) {
        let slot = self.slots[index];
        let bytes = &self.bytes[self.start(index)..slot.end as usize];
        match slot.is_large {
            true => (bytes, &self.large[self.large_before(index)].bytes),
            false => bytes.split_at(bytes.len() - usize::from(slot.inline_bytes)),
        }
    }

    pub(super) fn part(&self, part: u8) -> impl Iterator<Item = (&[u8], &[u8])> {
        let slots = self.slots.iter().enumerate().filter(move |(_, slot)| slot.part == part);
        slots.map(|(index, _)| self.entry(index))
    }

    /// Returns the index of a key, or the index at which it belongs.
    pub(super) fn search(&self, probe: Probe<'_>) -> Result<usize, usize> {
        let (mut low, mut high) = (0, self.slots.len());
        while low < high {
            let middle = low.midpoint(high);
            let start = self.start(middle);
            let slot = self.slots[middle];
            let length = slot.end as usize - usize::from(slot.inline_bytes) - start;
            match Probe::at_front(&self.bytes[start..], length).cmp(&probe) {
                std::cmp::Ordering::Less => low = middle + 1,
                std::cmp::Ordering::Equal => return Ok(middle),
                std::cmp::Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Stores an entry at the place that [`Leaf::search`] has returned.
    pub(super) fn put(&mut self, place: Result<usize, usize>, key: &[u8], part: u8, value: &[u8]) {
        let (Ok(index) | Err(index)) = place;
        let is_large = value.len() > MAX_INLINE_BYTES;
        let start = self.start(index);
        let inline = if is_large { &[] } else { value };
        let rank = self.large_before(index);
        let inline_bytes = inline.len() as u16;
        let slot = Slot { end: start as u32, inline_bytes, part, is_large };
        if place.is_err() {
            if self.slots.len() == self.slots.capacity() {
                self.slots.reserve_exact(16);
            }
            self.slots.insert(index, slot);
        } else {
            let old = self.slots[index];
            self.slots[index] = Slot { end: old.end, ..slot };
            if old.is_large {
                self.large.remove(rank);
            }
        }
        if is_large {
            let _charge = Charge::new(&self.charge.meter, value.len());
            self.large.insert(rank, Arc::new(LargeValue { bytes: value.into(), _charge }));
        }
        self.move_end(index, start + key.len() + inline.len());
        self.bytes[start..][..key.len()].copy_from_slice(key);
        self.bytes[start + key.len()..][..inline.len()].copy_from_slice(inline);
        self.settle();
    }

    pub(super) fn remove(&mut self, index: usize) {
        if self.slots[index].is_large {
            self.large.remove(self.large_before(index));
        }
        self.move_end(index, self.start(index));
        self.slots.remove(index);
        self.settle();
    }

    /// Resizes an entry, and moves the later ones.
    fn move_end(&mut self, index: usize, end: usize) {
        let old_end = self.slots[index].end as usize;
        let old_len = self.bytes.len();
        let len = old_len + end - old_end;
        if len == old_len {
            return;
        } else if len > self.bytes.capacity() {
            self.bytes.reserve_exact(len - old_len + SPARE_BYTES);
        }
        self.bytes.resize(len.max(old_len), 0);
        self.bytes.copy_within(old_end..old_len, end);
        self.bytes.truncate(len);
        for slot in &mut self.slots[index..] {
            slot.end = slot.end + end as u32 - old_end as u32;
        }
    }

    fn settle(&mut self) {
        if self.bytes.capacity() > self.bytes.len() + 2 * SPARE_BYTES {
            self.bytes.shrink_to_fit();
            self.slots.shrink_to_fit();
        }
        self.charge.resize(self.size());
    }

    /// Takes the upper half of at least two entries.
    pub(super) fn split(&mut self) -> Leaf {
        let lower = self.slots.partition_point(|slot| slot.end as usize <= self.bytes.len() / 2);
        let index = lower.clamp(1, self.len() - 1);
        let start = self.start(index);
        let rank = self.large_before(index);
        let mut upper = Leaf {
            bytes: self.bytes.split_off(start),
            slots: self.slots.split_off(index),
            large: self.large.split_off(rank),
            charge: Charge::new(&self.charge.meter, 0),
        };
        upper.slots.iter_mut().for_each(|slot| slot.end -= start as u32);
        upper.settle();
        self.settle();
        upper
    }

    /// Adds the entries of the next leaf.
    pub(super) fn append(&mut self, upper: &Leaf) {
        let start = self.bytes.len() as u32;
        self.bytes.extend_from_slice(&upper.bytes);
        self.slots.extend(upper.slots.iter().map(|slot| Slot { end: start + slot.end, ..*slot }));
        self.large.extend_from_slice(&upper.large);
        self.settle();
    }
}
