//! The rows of one group, as a hash trie whose nodes hold partial aggregates.
//!
//! The shape depends only on the ids of the current rows. A sum of FLOATs is therefore the same after any history of
//! changes.

use std::mem::take;

/// A node with more rows is a branch, unless the hash has no bits left.
const MAX_LEAF_ROWS: usize = 16;
/// The number of hash bits that select a child.
const BITS: u32 = 2;
/// Approximate memory of the tree per row.
pub(super) const ROW_BYTES: usize = 40;

/// The stable hash of a row's id, and the row's number.
pub(super) type Entry = (u64, u32);

/// Numbered partial aggregates.
pub(super) trait Partials {
    /// Empties a partial aggregate, or creates one.
    fn reset(&mut self, partial: Option<u32>) -> u32;
    fn add(&mut self, partial: u32, row: u32);
    fn merge(&mut self, partial: u32, other: u32);
}

#[derive(Debug, Default)]
pub(super) struct Tree {
    len: usize,
    /// The aggregate of all rows below this node.
    partial: Option<u32>,
    /// Whether `partial` is up to date.
    is_current: bool,
    content: Content,
}

#[derive(Debug)]
enum Content {
    /// In order of hash.
    Leaf(Vec<Entry>),
    Branch(Box<[Tree; 1 << BITS]>),
}

impl Default for Content {
    fn default() -> Self {
        Content::Leaf(Vec::new())
    }
}

/// The child for a hash, below `used` leading bits.
fn child_of(children: &mut [Tree; 1 << BITS], hash: u64, used: u32) -> &mut Tree {
    &mut children[(hash << used >> (u64::BITS - BITS)) as usize]
}

impl Tree {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn insert(&mut self, entry: Entry) {
        self.insert_below(entry, 0);
    }

    fn insert_below(&mut self, entry: Entry, used: u32) {
        (self.len, self.is_current) = (self.len + 1, false);
        match &mut self.content {
            Content::Branch(children) => child_of(children, entry.0, used).insert_below(entry, used + BITS),
            Content::Leaf(entries) if entries.len() < MAX_LEAF_ROWS || used == u64::BITS => {
                entries.insert(entries.partition_point(|other| *other < entry), entry);
            }
            Content::Leaf(entries) => {
                let mut children = Box::default();
                for entry in take(entries).into_iter().chain([entry]) {
                    child_of(&mut children, entry.0, used).insert_below(entry, used + BITS);
                }
                self.content = Content::Branch(children);
            }
        }
    }

    /// Notes that the row with this hash has new values.
    pub(super) fn touch(&mut self, hash: u64) {
        let mut node = self;
        let mut used = 0;
        loop {
            node.is_current = false;
            let Content::Branch(children) = &mut node.content else { return };
            (node, used) = (child_of(children, hash, used), used + BITS);
        }
    }

    /// Removes a row that the tree has. Adds the partial aggregates that are no longer needed to `unused`.
    pub(super) fn remove(&mut self, entry: Entry, unused: &mut Vec<u32>) {
        self.remove_below(entry, 0, unused);
    }

    fn remove_below(&mut self, entry: Entry, used: u32, unused: &mut Vec<u32>) {
        (self.len, self.is_current) = (self.len.saturating_sub(1), false);
        match &mut self.content {
            Content::Leaf(entries) => entries.retain(|other| *other != entry),
            Content::Branch(children) => {
                child_of(children, entry.0, used).remove_below(entry, used + BITS, unused);
                if self.len <= MAX_LEAF_ROWS {
                    let mut entries = Vec::with_capacity(self.len);
                    children.iter_mut().for_each(|child| take(child).drain(&mut entries, unused));
                    self.content = Content::Leaf(entries);
                }
            }
        }
    }

    /// Moves all rows to `entries`, and all partial aggregates to `unused`.
    pub(super) fn drain(self, entries: &mut Vec<Entry>, unused: &mut Vec<u32>) {
        unused.extend(self.partial);
        match self.content {
            Content::Leaf(own) => entries.extend(own),
            Content::Branch(children) => children.into_iter().for_each(|child| child.drain(entries, unused)),
        }
    }

    /// Visits the number of every row.
    pub(super) fn each(&self, visit: &mut impl FnMut(u32)) {
        match &self.content {
            Content::Leaf(entries) => entries.iter().for_each(|(_, row)| visit(*row)),
            Content::Branch(children) => children.iter().for_each(|child| child.each(visit)),
        }
    }

    /// Recomputes the nodes whose rows have changed, and returns the aggregate of all rows.
    pub(super) fn aggregate(&mut self, partials: &mut impl Partials) -> u32 {
        if let Some(partial) = self.partial.filter(|_| self.is_current) {
            return partial;
        }
        let partial = partials.reset(self.partial);
        match &mut self.content {
            Content::Leaf(entries) => entries.iter().for_each(|(_, row)| partials.add(partial, *row)),
            Content::Branch(children) => {
                for child in children.iter_mut().filter(|child| !child.is_empty()) {
                    let other = child.aggregate(partials);
                    partials.merge(partial, other);
                }
            }
        }
        (self.partial, self.is_current) = (Some(partial), true);
        partial
    }

    /// Gives up the partial aggregate of the root, which no other node reads.
    pub(super) fn release_root(&mut self, unused: &mut Vec<u32>) {
        unused.extend(self.partial.take());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use xxhash_rust::xxh3::xxh3_64;

    /// Sums row numbers, and counts its operations.
    #[derive(Default)]
    struct Sums {
        sums: Vec<u64>,
        operations: usize,
    }

    impl Partials for Sums {
        fn reset(&mut self, partial: Option<u32>) -> u32 {
            let partial = partial.unwrap_or(self.sums.len() as u32);
            self.sums.resize(self.sums.len().max(partial as usize + 1), 0);
            self.sums[partial as usize] = 0;
            partial
        }

        fn add(&mut self, partial: u32, row: u32) {
            self.operations += 1;
            self.sums[partial as usize] += u64::from(row);
        }

        fn merge(&mut self, partial: u32, other: u32) {
            self.operations += 1;
            self.sums[partial as usize] += self.sums[other as usize];
        }
    }

    #[test]
    fn a_change_in_a_large_group_recomputes_few_rows() {
        let entry = |row: u32| (xxh3_64(&row.to_le_bytes()), row);
        let (mut tree, mut sums) = (Tree::default(), Sums::default());
        (0..100_000).for_each(|row| tree.insert(entry(row)));
        tree.aggregate(&mut sums);
        let mut expected: u64 = (0..100_000).sum();
        for row in (0..100_000).step_by(97) {
            tree.remove(entry(row), &mut Vec::new());
            (expected, sums.operations) = (expected - u64::from(row), 0);
            let root = tree.aggregate(&mut sums);
            assert_eq!(sums.sums[root as usize], expected);
            assert!(sums.operations <= 64, "{}", sums.operations);
        }
    }

    #[test]
    fn rows_with_the_same_hash_share_a_leaf() {
        let (mut tree, mut sums) = (Tree::default(), Sums::default());
        (0..40).for_each(|row| tree.insert((7, row)));
        tree.touch(7);
        (0..30).for_each(|row| tree.remove((7, row), &mut Vec::new()));
        let root = tree.aggregate(&mut sums);
        assert_eq!(sums.sums[root as usize], (30..40).sum::<u64>());
    }
}
