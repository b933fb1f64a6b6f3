//! A copy-on-write B+ tree of byte keys and values. Decision 0089 has the reasons.
//!
//! A clone shares all nodes. A change copies only the shared nodes on the path to its leaf.

mod entries;
mod leaf;
mod meter;
mod node;
mod probe;
#[cfg(test)]
mod tests;

pub(crate) use entries::Entries;

use super::key_range::KeyRange;
use leaf::{Leaf, entry_bytes};
use meter::Meter;
use node::Node;
use probe::Probe;
use std::fmt;
use std::sync::Arc;

/// Entries in key order. Each also has the number of its journal [part](hstream_query::part_of).
#[derive(Clone)]
pub(crate) struct RowTree {
    root: Node,
    len: usize,
    /// The sum of [`entry_bytes`].
    bytes: usize,
    meter: Arc<Meter>,
}

impl Default for RowTree {
    fn default() -> RowTree {
        RowTree::empty(Arc::default())
    }
}

impl fmt::Debug for RowTree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowTree").field("len", &self.len).finish_non_exhaustive()
    }
}

impl RowTree {
    fn empty(meter: Arc<Meter>) -> RowTree {
        meter.set_current(0);
        RowTree { root: Node::Leaf(Arc::new(Leaf::new(&meter))), len: 0, bytes: 0, meter }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// The stored key and its value.
    pub(crate) fn get(&self, key: &[u8]) -> Option<(&[u8], &[u8])> {
        let probe = Probe::new(key);
        let leaf = self.root.leaf_of(probe);
        leaf.search(probe).ok().map(|index| leaf.entry(index))
    }

    /// Adds or replaces an entry. Returns whether the tree has changed.
    pub(crate) fn insert(&mut self, key: &[u8], part: u32, value: &[u8]) -> bool {
        self.replace(key, part, value, |_| ())
    }

    /// Like [`RowTree::insert`]. If the tree changes, `observe` gets the previous value.
    pub(crate) fn replace(
        &mut self,
        key: &[u8],
        part: u32,
        value: &[u8],
        observe: impl FnOnce(Option<&[u8]>),
    ) -> bool {
        let probe = Probe::new(key);
        let replaced = self.root.change(probe, |leaf| {
            let place = leaf.search(probe);
            let old = place.ok().map(|index| leaf.entry(index).1);
            let replaced = (old != Some(value)).then(|| old.map(|old| entry_bytes(key, old)))?;
            observe(old);
            Arc::make_mut(leaf).put(place, key, part as u8, value);
            Some(replaced)
        });
        let Some(replaced) = replaced else { return false };
        self.len += usize::from(replaced.is_none());
        self.settle(self.bytes + entry_bytes(key, value) - replaced.unwrap_or(0));
        true
    }

    /// Returns whether the key had an entry.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.take(key, |_| ())
    }

    /// Like [`RowTree::remove`], and passes the value to `observe`.
    pub(crate) fn take(&mut self, key: &[u8], observe: impl FnOnce(&[u8])) -> bool {
        let probe = Probe::new(key);
        let removed = self.root.change(probe, |leaf| {
            let index = leaf.search(probe).ok()?;
            let bytes = entry_bytes(key, leaf.entry(index).1);
            observe(leaf.entry(index).1);
            Arc::make_mut(leaf).remove(index);
            Some(bytes)
        });
        let Some(removed) = removed else { return false };
        self.len -= 1;
        self.settle(self.bytes - removed);
        true
    }

    fn settle(&mut self, bytes: usize) {
        self.root.adjust_height();
        self.bytes = bytes;
        self.meter.set_current(bytes);
    }

    /// The entries of a range, in ascending order. [`Iterator::rev`] gives the descending order.
    pub(crate) fn range<'a>(&'a self, range: &KeyRange) -> Entries<'a> {
        Entries::new(&self.root, range)
    }

    /// Counts the entries of disjoint ranges, up to `max`.
    pub(crate) fn count(&self, ranges: &[KeyRange], max: usize) -> usize {
        ranges
            .iter()
            .fold(0, |sum, range| if sum < max { sum + self.range(range).count_to(max - sum) } else { sum })
    }

    /// The entries of one part, in key order.
    pub(crate) fn part(&self, part: u32) -> impl Iterator<Item = (&[u8], &[u8])> {
        entries::leaves(&self.root).flat_map(move |leaf| leaf.part(part as u8))
    }

    /// The memory of this version. It depends only on the entries, and not on the order of their changes.
    pub(crate) fn held_bytes(&self) -> usize {
        self.bytes
    }

    /// The memory that all clones together keep in addition to the one that was changed last.
    pub(crate) fn pinned_bytes(&self) -> usize {
        self.meter.pinned()
    }
}
