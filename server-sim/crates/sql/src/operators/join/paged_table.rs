//! Stores the current rows of an updating side in small pages. Each page is one allocation and one state entry.
//!
//! New rows fill the pages in order, so a build journals each page about once. Restoring rebuilds the two indexes.
//!
//! | Key after [`TABLE_ROW`] and the side | Value |
//! | --- | --- |
//! | 0, index (4 bytes) | One of the [`FieldHeads`] |
//! | 1, page number (4 bytes) | [`PAGE_SLOTS`] length-prefixed [`PackedRow`]s, of which a free slot is empty |

use super::action::{DELETE, SET};
use super::field_heads::FieldHeads;
use super::index::{Entry, Index};
use super::keys::KeyHasher;
use super::row::Row;
use super::side_table::SideTable;
use super::stored::TABLE_ROW;
use crate::state::changes::Changes;
use crate::state::state_codec::{sized, write_sized};
use crate::values::struct_codec::{varint, write_varint};
use hashbrown::{DefaultHashBuilder, HashTable};
use hstream_query::{StateLimit, part_of};
use std::collections::BTreeSet;
use std::hash::BuildHasher as _;

const HEAD: u8 = 0;
const PAGE: u8 = 1;
const PAGE_SLOTS: usize = 16;
/// A page of this size takes no further row, because each change journals all of it.
const PAGE_BYTES: usize = 512;
/// A page takes more than this. A stored number is corrupt if it skips more pages than a query can have.
const MIN_PAGE_BYTES: usize = 32;
/// The allocator's overhead per page.
const ALLOCATION_BYTES: usize = 16;

#[derive(Debug, Clone, Copy, Default)]
struct PackedRow<'a> {
    id: &'a [u8],
    matches: u64,
    /// `false` if the key is NULL.
    can_match: bool,
    key: &'a [u8],
    partition_key: &'a [u8],
    fields: &'a [u8],
}

impl PackedRow<'_> {
    #[inline]
    fn parse(mut bytes: &[u8]) -> Option<PackedRow<'_>> {
        let id = sized(&mut bytes)?;
        let number = varint(&mut bytes)?;
        let key = sized(&mut bytes)?;
        let partition_key = sized(&mut bytes)?;
        Some(PackedRow {
            id,
            matches: number >> 1,
            can_match: number & 1 == 1,
            key,
            partition_key,
            fields: bytes,
        })
    }

    fn write(self, out: &mut Vec<u8>) {
        write_sized(out, self.id);
        write_varint(out, self.matches << 1 | u64::from(self.can_match));
        write_sized(out, self.key);
        write_sized(out, self.partition_key);
        out.extend_from_slice(self.fields);
    }
}

#[derive(Debug, Default)]
struct Page {
    /// Empty if no slot is used.
    bytes: Vec<u8>,
    /// One bit for each slot.
    used: u16,
    is_changed: bool,
}

impl Page {
    fn slots(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = &self.bytes[..];
        (0..PAGE_SLOTS).map(move |_| sized(&mut rest).unwrap_or_default())
    }

    fn is_open(&self) -> bool {
        !matches!(self.used, 0 | u16::MAX) && self.bytes.len() < PAGE_BYTES
    }
}

/// The rows of one side.
#[derive(Debug)]
pub(super) struct PagedTable {
    side: u8,
    hasher: KeyHasher,
    heads: FieldHeads,
    stored_heads: usize,
    pages: Vec<Page>,
    /// The pages with rows and room for more, and those without rows. New rows take the lowest, as they would after a
    /// restore.
    open: BTreeSet<usize>,
    empty: BTreeSet<usize>,
    changed: Vec<usize>,
    /// The hash of each id, and its slot.
    ids: HashTable<(u32, u32)>,
    id_hasher: DefaultHashBuilder,
    index: Index,
    bytes: usize,
    /// Buffers for encoding a row and a page.
    row: Vec<u8>,
    page: Vec<u8>,
}

/// Spreads a short hash over the bits that a hash table uses.
fn spread(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

fn entry_of(slot: usize) -> Entry {
    (slot as i64, 0)
}

impl PagedTable {
    fn key(&self, kind: u8, number: usize) -> [u8; 7] {
        let mut key = [TABLE_ROW, self.side, kind, 0, 0, 0, 0];
        key[3..].copy_from_slice(&(number as u32).to_be_bytes());
        key
    }

    #[inline]
    fn encoded(&self, slot: usize) -> &[u8] {
        self.pages[slot / PAGE_SLOTS].slots().nth(slot % PAGE_SLOTS).unwrap_or_default()
    }

    #[inline]
    fn packed(&self, slot: usize) -> PackedRow<'_> {
        PackedRow::parse(self.encoded(slot)).unwrap_or_default()
    }

    /// Replaces the content of a slot. An empty row frees it.
    fn put(&mut self, slot: usize, row: &[u8]) {
        let number = slot / PAGE_SLOTS;
        let index = slot % PAGE_SLOTS;
        let page = &mut self.pages[number];
        let before = [page.is_open(), page.used == 0];
        page.used = (page.used & !(1 << index)) | u16::from(!row.is_empty()) << index;
        self.page.clear();
        for (other, known) in page.slots().enumerate().filter(|_| page.used != 0) {
            write_sized(&mut self.page, if other == index { row } else { known });
        }
        self.bytes = self.bytes + self.page.len() - page.bytes.len();
        page.bytes.clone_from(&self.page);
        if !std::mem::replace(&mut page.is_changed, true) {
            self.changed.push(number);
        }
        let after = [page.is_open(), page.used == 0];
        for (pages, change) in
            [&mut self.open, &mut self.empty].into_iter().zip(before.into_iter().zip(after))
        {
            match change {
                (false, true) => pages.insert(number),
                (true, false) => pages.remove(&number),
                _ => continue,
            };
        }
    }

    /// Returns a free slot for a row of this size. A large row gets a page of its own.
    fn free_slot(&mut self, bytes: usize) -> usize {
        let known = self.open.first().filter(|_| bytes < PAGE_BYTES).or(self.empty.first());
        let number = known.copied().unwrap_or(self.pages.len());
        if number == self.pages.len() {
            self.pages.push(Page::default());
        }
        number * PAGE_SLOTS + self.pages[number].used.trailing_ones() as usize
    }

    /// Whether a row of this size can replace the one in a slot.
    fn fits(&self, slot: usize, bytes: usize) -> bool {
        let page = &self.pages[slot / PAGE_SLOTS];
        page.used.is_power_of_two() || page.bytes.len() + bytes - self.encoded(slot).len() < 2 * PAGE_BYTES
    }

    fn link(&mut self, slot: usize, id: &[u8], key_hash: Option<u64>) {
        let hash = self.id_hasher.hash_one(id) as u32;
        self.ids.insert_unique(spread(hash), (hash, slot as u32), |(hash, _)| spread(*hash));
        key_hash.into_iter().for_each(|hash| self.index.insert(hash, entry_of(slot)));
    }

    fn remove(&mut self, slot: usize, id: &[u8]) {
        let hash = spread(self.id_hasher.hash_one(id) as u32);
        if let Ok(entry) = self.ids.find_entry(hash, |(_, known)| *known as usize == slot) {
            entry.remove();
        }
        self.key_hash(slot).into_iter().for_each(|hash| self.index.remove(hash, entry_of(slot)));
        self.put(slot, &[]);
    }

    fn restore_page(&mut self, number: usize, value: &[u8]) -> Option<()> {
        let mut rest = value;
        let mut page = Page { bytes: value.to_vec(), ..Page::default() };
        for index in 0..PAGE_SLOTS {
            let encoded @ [_, ..] = sized(&mut rest)? else { continue };
            let row = PackedRow::parse(encoded)?;
            self.heads.unpack(row.fields, |_| ())?;
            let hash = self.hasher.hash(row.key)?;
            self.link(number * PAGE_SLOTS + index, row.id, row.can_match.then_some(hash));
            page.used |= 1 << index;
        }
        self.empty.extend(self.pages.len()..number);
        self.open.extend(page.is_open().then_some(number));
        self.pages.resize_with(number, Page::default);
        self.pages.push(page);
        self.bytes += value.len();
        rest.is_empty().then_some(())
    }
}

impl SideTable for PagedTable {
    fn new(side: usize, hasher: &KeyHasher) -> PagedTable {
        let (heads, stored_heads, pages, open, empty, changed) = Default::default();
        let (ids, id_hasher, index, bytes, row, page) = Default::default();
        let side = side as u8;
        let hasher = hasher.clone();
        PagedTable {
            side,
            hasher,
            heads,
            stored_heads,
            pages,
            open,
            empty,
            changed,
            ids,
            id_hasher,
            index,
            bytes,
            row,
            page,
        }
    }

    fn slots(&self) -> impl Iterator<Item = usize> {
        self.ids.iter().map(|(_, slot)| *slot as usize)
    }

    fn find(&self, id: &[u8]) -> Option<usize> {
        let hash = self.id_hasher.hash_one(id) as u32;
        let is_row = |(known, slot): &(u32, u32)| *known == hash && self.packed(*slot as usize).id == id;
        self.ids.find(spread(hash), is_row).map(|(_, slot)| *slot as usize)
    }

    #[inline]
    fn row<'a>(&'a self, slot: usize, buffer: &'a mut Vec<u8>) -> (Row<'a>, u64) {
        let PackedRow { id, matches, key, partition_key, fields, .. } = self.packed(slot);
        buffer.clear();
        self.heads.unpack(fields, |bytes| buffer.extend_from_slice(bytes));
        (Row { id, key, partition_key, fields: buffer, ..Row::EMPTY }, matches)
    }

    fn key_hash(&self, slot: usize) -> Option<u64> {
        let row = self.packed(slot);
        self.hasher.hash(row.key).filter(|_| row.can_match)
    }

    #[inline]
    fn partners(&self, hash: u64, first: Entry) -> impl Iterator<Item = (Entry, usize)> {
        self.index.entries(hash, first).map(|entry| (entry, entry.0 as usize))
    }

    fn apply(&mut self, (hash, change): (u64, &Row<'_>), matches: u64, _: &mut Changes) {
        let Row { time: action, id, key, partition_key, fields, .. } = *change;
        let known = self.find(change.id);
        if action == DELETE {
            return known.into_iter().for_each(|slot| self.remove(slot, id));
        }
        let mut row = std::mem::take(&mut self.row);
        let hash = (action == SET).then_some(hash);
        row.clear();
        PackedRow { id, matches, can_match: hash.is_some(), key, partition_key, fields: &[] }.write(&mut row);
        self.heads.pack(&mut row, fields);
        let kept = known.filter(|slot| self.key_hash(*slot) == hash && self.fits(*slot, row.len()));
        let slot = kept.unwrap_or_else(|| {
            known.into_iter().for_each(|slot| self.remove(slot, id));
            let slot = self.free_slot(row.len());
            self.link(slot, id, hash);
            slot
        });
        self.put(slot, &row);
        self.row = row;
    }

    fn set_matches(&mut self, slot: usize, matches: u64) {
        let mut row = std::mem::take(&mut self.row);
        row.clear();
        PackedRow { matches, ..self.packed(slot) }.write(&mut row);
        self.put(slot, &row);
        self.row = row;
    }

    fn bytes_per_key(&self) -> usize {
        // Unpacked rows of numbers are about this much larger.
        4 * self.bytes / self.index.hashes().max(1)
    }

    fn held_bytes(&self) -> usize {
        let pages = self.bytes + self.pages.len() * (size_of::<Page>() + ALLOCATION_BYTES);
        pages + self.heads.held_bytes() + self.ids.allocation_size() + self.index.held_bytes()
    }

    fn save(&mut self, changes: &mut Changes) {
        for (index, head) in self.heads.all().iter().enumerate().skip(self.stored_heads) {
            changes.set(|out| out.extend(self.key(HEAD, index)), |out| out.extend_from_slice(head));
        }
        self.stored_heads = self.heads.all().len();
        for number in std::mem::take(&mut self.changed) {
            let key = self.key(PAGE, number);
            let page = &mut self.pages[number];
            // Shrinking in place would leave gaps that are too small for other pages.
            if page.bytes.capacity() > page.bytes.len() {
                page.bytes = page.bytes.as_slice().into();
            }
            page.is_changed = false;
            match page.used {
                0 => changes.remove(|out| out.extend(key)),
                _ => changes.set(|out| out.extend(key), |out| out.extend_from_slice(&page.bytes)),
            }
        }
        while self.pages.pop_if(|page| page.used == 0).is_some() {
            self.empty.remove(&self.pages.len());
        }
        if self.ids.capacity() > 8 * self.ids.len() {
            self.ids.shrink_to(2 * self.ids.len(), |(hash, _)| spread(*hash));
            self.pages.shrink_to_fit();
        }
        (self.row, self.page) = Default::default();
    }

    fn restore(&mut self, key: &[u8], value: &[u8], _: &KeyHasher) -> Option<()> {
        let (kind, number) = key.split_first()?;
        let number = u32::from_be_bytes(number.try_into().ok()?) as usize;
        let max_skipped = StateLimit::stored_bytes() / MIN_PAGE_BYTES;
        match *kind {
            HEAD if number == self.stored_heads => self.heads.add(value).map(|_| self.stored_heads += 1),
            PAGE if number.checked_sub(self.pages.len())? < max_skipped => self.restore_page(number, value),
            _ => None,
        }
    }

    fn part(&self, part: u32, each: &mut dyn FnMut(&[u8], &[u8])) {
        let heads =
            self.heads.all().iter().enumerate().map(|(index, head)| (self.key(HEAD, index), &head[..]));
        let pages =
            self.pages.iter().enumerate().map(|(number, page)| (self.key(PAGE, number), &page.bytes[..]));
        let entries = heads.chain(pages).filter(|(key, value)| !value.is_empty() && part_of(key) == part);
        entries.for_each(|(key, value)| each(&key, value));
    }
}
