//! The rows of one partition in the order of their sort keys.

use super::row::Row;
use super::slab::Slab;
use smallvec::SmallVec;

/// A block is split at this length, which bounds the cost of an insertion.
const MAX_BLOCK_ROWS: usize = if cfg!(test) { 6 } else { 512 };

/// The slots of the rows, in blocks that are never empty. A partition with a few rows needs no heap memory.
#[derive(Debug, Default)]
pub(super) struct SortedRows {
    blocks: SmallVec<[SmallVec<[u32; 4]>; 1]>,
    len: usize,
}

impl SortedRows {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn last(&self) -> Option<u32> {
        self.blocks.last()?.last().copied()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = u32> {
        self.blocks.iter().flatten().copied()
    }

    /// The block and the offset of the first row that is not before `key`, or of the end.
    fn locate(&self, rows: &Slab<Row>, key: &[u8]) -> (usize, usize) {
        let is_before = |slot: &u32| rows[*slot].sort_key() < key;
        let Some((last, others)) = self.blocks.split_last() else { return (0, 0) };
        // Rows often arrive in order.
        if last.last().is_some_and(is_before) {
            return (others.len(), last.len());
        }
        let block = others.partition_point(|block| block.last().is_some_and(is_before));
        (block, self.blocks[block].partition_point(is_before))
    }

    /// The rows before `key`, nearest first, and the other rows.
    pub(super) fn around<'s>(
        &'s self,
        rows: &Slab<Row>,
        key: &[u8],
    ) -> (impl Iterator<Item = u32> + use<'s>, impl Iterator<Item = u32> + use<'s>) {
        let (block, offset) = self.locate(rows, key);
        let (head, tail) = self.blocks.get(block).map(|block| block.split_at(offset)).unwrap_or_default();
        let before = self.blocks[..block].iter().flatten().chain(head).rev();
        let after = tail.iter().chain(self.blocks.get(block + 1..).unwrap_or_default().iter().flatten());
        (before.copied(), after.copied())
    }

    pub(super) fn insert(&mut self, rows: &Slab<Row>, slot: u32) {
        let (index, offset) = self.locate(rows, rows[slot].sort_key());
        if self.blocks.is_empty() {
            self.blocks.push(SmallVec::new());
        }
        let block = &mut self.blocks[index];
        block.insert(offset, slot);
        self.len += 1;
        if block.len() >= MAX_BLOCK_ROWS {
            let tail = block.drain(MAX_BLOCK_ROWS / 2..).collect();
            self.blocks.insert(index + 1, tail);
        }
    }

    pub(super) fn remove(&mut self, rows: &Slab<Row>, slot: u32) {
        let (block, offset) = self.locate(rows, rows[slot].sort_key());
        if self.blocks.get(block).and_then(|block| block.get(offset)) == Some(&slot) {
            self.remove_at(block, offset);
        }
    }

    /// Removes the last row, if there are more than `kept` rows.
    pub(super) fn pop_beyond(&mut self, kept: usize) -> Option<u32> {
        let block = self.blocks.len().checked_sub(1).filter(|_| self.len > kept)?;
        Some(self.remove_at(block, self.blocks[block].len() - 1))
    }

    fn remove_at(&mut self, block: usize, offset: usize) -> u32 {
        let slot = self.blocks[block].remove(offset);
        self.len -= 1;
        if self.blocks[block].is_empty() {
            self.blocks.remove(block);
        }
        slot
    }
}
