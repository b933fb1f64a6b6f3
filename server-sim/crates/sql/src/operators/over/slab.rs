//! Numbered slots for rows or partitions. Each occupied slot is one entry of the stored state.

use crate::state::changes::Changes;
use hstream_query::{StateLimit, part_of};
use std::ops::{Index, IndexMut};

/// A slot takes more than this. A stored number is corrupt if it skips more slots than a query can have.
const MIN_SLOT_BYTES: usize = 16;

#[derive(Debug, Default)]
struct Entry<T> {
    item: T,
    is_occupied: bool,
    is_stored: bool,
    is_changed: bool,
}

/// The stored key of a slot is a tag and the slot's number. A new item reuses the last free slot, so that replacing an
/// item costs one journal entry.
#[derive(Debug)]
pub(super) struct Slab<T> {
    /// `None` if the items are not stored.
    tag: Option<u8>,
    entries: Vec<Entry<T>>,
    free: Vec<u32>,
    changed: Vec<u32>,
}

fn key(tag: u8, slot: u32) -> [u8; 5] {
    let [a, b, c, d] = slot.to_be_bytes();
    [tag, a, b, c, d]
}

impl<T: Default> Slab<T> {
    pub(super) fn new(tag: Option<u8>) -> Self {
        Slab { tag, entries: Vec::new(), free: Vec::new(), changed: Vec::new() }
    }

    /// Occupies a slot. It still has its earlier item if that was released in this step, so that buffers can be reused.
    pub(super) fn allocate(&mut self) -> u32 {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.entries.push(Entry::default());
            self.entries.len() as u32 - 1
        });
        self.entries[slot as usize].is_occupied = true;
        self.touch(slot);
        slot
    }

    pub(super) fn release(&mut self, slot: u32) {
        self.entries[slot as usize].is_occupied = false;
        self.free.push(slot);
        self.touch(slot);
    }

    /// Notes that the item must be stored again.
    pub(super) fn touch(&mut self, slot: u32) {
        if !std::mem::replace(&mut self.entries[slot as usize].is_changed, true) {
            self.changed.push(slot);
        }
    }

    /// The number of occupied slots.
    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.free.len()
    }

    pub(super) fn is_occupied(&self, slot: u32) -> bool {
        self.entries[slot as usize].is_occupied
    }

    pub(super) fn is_stored(&self) -> bool {
        self.tag.is_some()
    }

    pub(super) fn slots(&self) -> Vec<u32> {
        (0..self.entries.len() as u32).filter(|slot| self.is_occupied(*slot)).collect()
    }

    /// Journals the changes of a step, and passes the released items to `released`.
    pub(super) fn commit(
        &mut self,
        changes: &mut Changes,
        write: impl Fn(u32, &T, &mut Vec<u8>),
        mut released: impl FnMut(T),
    ) {
        for slot in self.changed.drain(..) {
            let entry = &mut self.entries[slot as usize];
            if let Some(key) = self.tag.map(|tag| key(tag, slot)) {
                if entry.is_occupied {
                    changes.set(|out| out.extend_from_slice(&key), |out| write(slot, &entry.item, out));
                } else if entry.is_stored {
                    changes.remove(|out| out.extend_from_slice(&key));
                }
            }
            (entry.is_stored, entry.is_changed) = (entry.is_occupied, false);
            if !entry.is_occupied {
                released(std::mem::take(&mut entry.item));
            }
        }
    }

    /// Visits the stored entries of one part.
    pub(super) fn part(
        &self,
        part: u32,
        write: impl Fn(u32, &T, &mut Vec<u8>),
        each: &mut dyn FnMut(&[u8], &[u8]),
    ) {
        let (Some(tag), mut state) = (self.tag, Vec::new()) else { return };
        for (slot, entry) in (0..).zip(&self.entries) {
            let key = key(tag, slot);
            if part_of(&key) == part && entry.is_occupied {
                state.clear();
                write(slot, &entry.item, &mut state);
                each(&key, &state);
            }
        }
    }

    /// Occupies the slot with a stored number. Returns `None` unless it is valid and above all earlier ones.
    pub(super) fn restore(&mut self, number: &[u8]) -> Option<u32> {
        let slot = u32::from_be_bytes(number.try_into().ok()?);
        let end = self.entries.len() as u32;
        let skipped = slot.checked_sub(end)? as usize;
        (skipped < StateLimit::stored_bytes() / MIN_SLOT_BYTES).then_some(())?;
        self.free.extend(end..slot);
        self.entries.resize_with(slot as usize, Entry::default);
        self.entries.push(Entry { is_occupied: true, is_stored: true, ..Entry::default() });
        Some(slot)
    }

    /// The memory of the occupied slots, without the heap memory of their items.
    pub(super) fn held_bytes(&self) -> usize {
        self.len() * size_of::<Entry<T>>()
    }
}

impl<T> Index<u32> for Slab<T> {
    type Output = T;

    fn index(&self, slot: u32) -> &T {
        &self.entries[slot as usize].item
    }
}

impl<T> IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, slot: u32) -> &mut T {
        &mut self.entries[slot as usize].item
    }
}
