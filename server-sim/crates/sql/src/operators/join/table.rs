//! Stores the current rows of an updating side, by id and by join key.

use super::action::{DELETE, SET};
use super::index::{Entry, Index};
use super::keys::KeyHasher;
use super::row::Row;
use super::side_table::SideTable;
use super::stored::TABLE_ROW;
use crate::state::changes::Changes;
use crate::state::state_codec::{signed, write_signed};
use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_query::part_of;
use std::hash::BuildHasher as _;

/// A row of the table, or a free slot.
#[derive(Debug, Default)]
struct Slot {
    /// The encoded row. Empty if the slot is free.
    bytes: Vec<u8>,
    /// The hash of the key. `None` if the row cannot match.
    hash: Option<u64>,
    /// Orders the rows of a key, also after a restore.
    sequence: i64,
    /// The number of partners, if the join tracks them.
    matches: u64,
    part: u8,
    is_changed: bool,
}

impl Slot {
    #[inline]
    fn row(&self) -> Row<'_> {
        Row::at(&self.bytes)
    }

    fn write(&self, out: &mut Vec<u8>) {
        write_signed(out, self.sequence);
        write_signed(out, self.matches.cast_signed());
        out.extend_from_slice(&self.bytes);
    }
}

/// The rows of one side.
#[derive(Debug)]
pub(super) struct Table {
    side: u8,
    slots: Vec<Slot>,
    free: Vec<usize>,
    /// The hash of each id, and its slot.
    ids: HashTable<(u64, usize)>,
    id_hasher: DefaultHashBuilder,
    index: Index,
    next_sequence: i64,
    changed: Vec<usize>,
    bytes: usize,
}

impl Table {
    fn allocate(&mut self, id: &[u8], sequence: i64) -> usize {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(Slot::default());
            self.slots.len() - 1
        });
        let mut key = smallvec::SmallVec::<[u8; 64]>::from_slice(&[TABLE_ROW, self.side]);
        key.extend_from_slice(id);
        self.slots[slot] = Slot { sequence, part: part_of(&key) as u8, ..Slot::default() };
        self.next_sequence = self.next_sequence.max(sequence.saturating_add(1));
        let hash = self.id_hasher.hash_one(id);
        self.ids.insert_unique(hash, (hash, slot), |(hash, _)| *hash);
        slot
    }

    fn fill(&mut self, slot: usize, row: &Row<'_>, hash: Option<u64>) {
        self.set_hash(slot, hash);
        let bytes = &mut self.slots[slot].bytes;
        self.bytes -= bytes.capacity();
        bytes.clear();
        bytes.reserve_exact(row.max_encoded_bytes());
        row.write(bytes);
        self.bytes += bytes.capacity();
    }

    fn set_hash(&mut self, slot: usize, hash: Option<u64>) {
        let entry = (self.slots[slot].sequence, slot as u64);
        let old = std::mem::replace(&mut self.slots[slot].hash, hash);
        if old != hash {
            old.into_iter().for_each(|old| self.index.remove(old, entry));
            hash.into_iter().for_each(|hash| self.index.insert(hash, entry));
        }
    }

    fn remove(&mut self, id: &[u8], changes: &mut Changes) {
        let Some(slot) = self.find(id) else { return };
        if let Ok(entry) = self.ids.find_entry(self.id_hasher.hash_one(id), |(_, known)| *known == slot) {
            entry.remove();
        }
        self.set_hash(slot, None);
        self.bytes -= std::mem::take(&mut self.slots[slot]).bytes.capacity();
        self.free.push(slot);
        changes.remove(|out| write_key(out, self.side, id));
    }
}

impl SideTable for Table {
    fn new(side: usize, _: &KeyHasher) -> Table {
        Table {
            side: side as u8,
            slots: Vec::new(),
            free: Vec::new(),
            ids: HashTable::new(),
            id_hasher: DefaultHashBuilder::default(),
            index: Index::default(),
            next_sequence: 0,
            changed: Vec::new(),
            bytes: 0,
        }
    }

    fn slots(&self) -> impl Iterator<Item = usize> {
        self.ids.iter().map(|(_, slot)| *slot)
    }

    fn find(&self, id: &[u8]) -> Option<usize> {
        let hash = self.id_hasher.hash_one(id);
        let found = self.ids.find(hash, |(known, slot)| *known == hash && self.slots[*slot].row().id == id);
        found.map(|(_, slot)| *slot)
    }

    #[inline]
    fn row<'a>(&'a self, slot: usize, _: &'a mut Vec<u8>) -> (Row<'a>, u64) {
        (self.slots[slot].row(), self.slots[slot].matches)
    }

    fn key_hash(&self, slot: usize) -> Option<u64> {
        self.slots[slot].hash
    }

    #[inline]
    fn partners(&self, hash: u64, first: Entry) -> impl Iterator<Item = (Entry, usize)> {
        self.index.entries(hash, first).map(|(sequence, slot)| ((sequence, 0), slot as usize))
    }

    fn apply(&mut self, (hash, change): (u64, &Row<'_>), matches: u64, changes: &mut Changes) {
        if change.time == DELETE {
            return self.remove(change.id, changes);
        }
        let slot = self.find(change.id).unwrap_or_else(|| self.allocate(change.id, self.next_sequence));
        self.fill(slot, change, (change.time == SET).then_some(hash));
        self.set_matches(slot, matches);
    }

    fn set_matches(&mut self, slot: usize, matches: u64) {
        self.slots[slot].matches = matches;
        if !std::mem::replace(&mut self.slots[slot].is_changed, true) {
            self.changed.push(slot);
        }
    }

    fn bytes_per_key(&self) -> usize {
        self.bytes / self.index.hashes().max(1)
    }

    fn held_bytes(&self) -> usize {
        let slots = self.slots.capacity() * size_of::<Slot>();
        self.bytes + slots + self.ids.allocation_size() + self.index.held_bytes()
    }

    fn save(&mut self, changes: &mut Changes) {
        for slot in self.changed.drain(..) {
            let slot = &mut self.slots[slot];
            if std::mem::take(&mut slot.is_changed) {
                changes.set(|out| write_key(out, self.side, slot.row().id), |out| slot.write(out));
            }
        }
    }

    fn restore(&mut self, id: &[u8], mut value: &[u8], hasher: &KeyHasher) -> Option<()> {
        let rest = &mut value;
        let sequence = signed(rest)?;
        let matches = signed(rest)?.try_into().ok()?;
        let row = Row::read(rest)?;
        let hash = hasher.hash(row.key).filter(|_| row.id == id && rest.is_empty())?;
        let slot = self.allocate(id, sequence);
        self.fill(slot, &row, (row.time == SET).then_some(hash));
        self.slots[slot].matches = matches;
        Some(())
    }

    fn write_position(&self, out: &mut Vec<u8>) {
        write_signed(out, self.next_sequence);
    }

    fn restore_position(&mut self, rest: &mut &[u8]) -> Option<()> {
        signed(rest).map(|sequence| self.next_sequence = sequence)
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let mut key = Vec::new();
        let mut value = Vec::new();
        for slot in self.slots.iter().filter(|slot| u32::from(slot.part) == part && !slot.bytes.is_empty()) {
            key.clear();
            value.clear();
            write_key(&mut key, self.side, slot.row().id);
            slot.write(&mut value);
            each(&key, &value);
        }
    }
}

fn write_key(out: &mut Vec<u8>, side: u8, id: &[u8]) {
    out.extend_from_slice(&[TABLE_ROW, side]);
    out.extend_from_slice(id);
}
