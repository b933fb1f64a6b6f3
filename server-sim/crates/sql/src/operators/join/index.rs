//! Finds the rows of a join key in order of time.

use hashbrown::HashTable;
use hashbrown::hash_table::Entry as Slot;
use std::collections::{BTreeSet, VecDeque, btree_set, vec_deque};

/// A list becomes a tree once a change would move more entries than this.
const MAX_MOVED_ENTRIES: usize = if cfg!(test) { 2 } else { 128 };
/// A smaller table is not worth shrinking. It would grow again in the next step.
const MIN_SHRUNK_CAPACITY: usize = if cfg!(test) { 8 } else { 128 << 10 };

/// The sort key of a row, and its address.
pub(super) type Entry = (i64, u64);

/// The rows of one hash.
#[derive(Debug)]
enum Bucket {
    One(Entry),
    /// Rows that come and go roughly in order.
    List(VecDeque<Entry>),
    Tree(BTreeSet<Entry>),
}

/// A multimap from the hash of a key to sorted entries.
#[derive(Debug, Default)]
pub(super) struct Index {
    buckets: HashTable<(u64, Bucket)>,
    entries: usize,
}

impl Index {
    #[inline]
    pub(super) fn insert(&mut self, hash: u64, entry: Entry) {
        self.entries += 1;
        match self.buckets.entry(hash, |(known, _)| *known == hash, |(hash, _)| *hash) {
            Slot::Occupied(slot) => slot.into_mut().1.insert(entry),
            Slot::Vacant(slot) => drop(slot.insert((hash, Bucket::One(entry)))),
        }
    }

    /// Removes an entry if it exists.
    #[inline]
    pub(super) fn remove(&mut self, hash: u64, entry: Entry) {
        let Ok(mut slot) = self.buckets.find_entry(hash, |(known, _)| *known == hash) else { return };
        let bucket = &mut slot.get_mut().1;
        let was_last = bucket.len() == 1;
        if !bucket.remove(entry) {
            return;
        }
        self.entries -= 1;
        if was_last {
            slot.remove();
            if self.buckets.capacity() > MIN_SHRUNK_CAPACITY.max(self.buckets.len() * 8) {
                self.buckets.shrink_to(self.buckets.len() * 2, |(hash, _)| *hash);
            }
        }
    }

    /// Returns the entries of a hash in order, starting at `first`.
    #[inline]
    pub(super) fn entries(&self, hash: u64, first: Entry) -> Entries<'_> {
        match self.buckets.find(hash, |(known, _)| *known == hash) {
            None => Entries::One(None),
            Some((_, Bucket::One(entry))) => Entries::One(Some(*entry).filter(|entry| *entry >= first)),
            Some((_, Bucket::List(list))) => {
                Entries::List(list.range(list.partition_point(|entry| *entry < first)..))
            }
            Some((_, Bucket::Tree(tree))) => Entries::Tree(tree.range(first..)),
        }
    }

    pub(super) fn hashes(&self) -> usize {
        self.buckets.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.entries == 0
    }

    pub(super) fn held_bytes(&self) -> usize {
        // Lists and trees are about half full.
        self.buckets.allocation_size() + (self.entries - self.buckets.len()) * 2 * size_of::<Entry>()
    }
}

impl Bucket {
    fn len(&self) -> usize {
        match self {
            Bucket::One(_) => 1,
            Bucket::List(list) => list.len(),
            Bucket::Tree(tree) => tree.len(),
        }
    }

    #[inline]
    fn insert(&mut self, entry: Entry) {
        match self {
            Bucket::One(first) => {
                let mut list = VecDeque::with_capacity(4);
                list.extend([entry.min(*first), entry.max(*first)]);
                *self = Bucket::List(list);
            }
            Bucket::List(list) if list.back().is_some_and(|last| *last < entry) => list.push_back(entry),
            Bucket::List(list) => match list.partition_point(|known| *known < entry) {
                position if is_near_an_end(list, position) => list.insert(position, entry),
                _ => *self = Bucket::Tree(list.iter().copied().chain([entry]).collect()),
            },
            Bucket::Tree(tree) => drop(tree.insert(entry)),
        }
    }

    /// Returns whether the entry existed. The caller drops a bucket that had no other.
    #[inline]
    fn remove(&mut self, entry: Entry) -> bool {
        let list = match self {
            Bucket::One(only) => return *only == entry,
            Bucket::Tree(tree) => return tree.remove(&entry),
            Bucket::List(list) => list,
        };
        let found = if list.front() == Some(&entry) { Ok(0) } else { list.binary_search(&entry) };
        let Ok(position) = found else { return false };
        if !is_near_an_end(list, position) {
            *self = Bucket::Tree(list.iter().copied().filter(|known| *known != entry).collect());
            return true;
        }
        list.remove(position);
        if list.capacity() > 16.max(list.len() * 4) {
            list.shrink_to(list.len() * 2);
        }
        true
    }
}

fn is_near_an_end(list: &VecDeque<Entry>, position: usize) -> bool {
    position.min(list.len() - position) <= MAX_MOVED_ENTRIES
}

/// The iterator of [`Index::entries`].
#[derive(Debug)]
pub(super) enum Entries<'a> {
    One(Option<Entry>),
    List(vec_deque::Iter<'a, Entry>),
    Tree(btree_set::Range<'a, Entry>),
}

impl Iterator for Entries<'_> {
    type Item = Entry;

    #[inline]
    fn next(&mut self) -> Option<Entry> {
        match self {
            Entries::One(entry) => entry.take(),
            Entries::List(entries) => entries.next().copied(),
            Entries::Tree(entries) => entries.next().copied(),
        }
    }
}
