//! A sorted list with fast insertion and fast access by rank.

/// Maximum number of items in a block. An insertion moves up to this many items, and an access by rank visits every
/// block.
const MAX_BLOCK_ITEMS: usize = 256;

/// Items in order, divided into blocks that are not empty.
#[derive(Debug)]
pub(super) struct SortedList<T> {
    blocks: Vec<Vec<T>>,
    len: usize,
    capacity: usize,
}

impl<T> Default for SortedList<T> {
    fn default() -> Self {
        SortedList { blocks: Vec::new(), len: 0, capacity: 0 }
    }
}

impl<T> SortedList<T> {
    /// Inserts an item after all items that are not greater.
    pub(super) fn insert(&mut self, item: T, is_less: impl Fn(&T, &T) -> bool) {
        let is_after = |other: &T| !is_less(&item, other);
        let number =
            self.blocks.partition_point(|block| block.first().is_some_and(is_after)).saturating_sub(1);
        if self.blocks.is_empty() {
            self.blocks = vec![Vec::new()];
        }
        let block = &mut self.blocks[number];
        self.capacity -= block.capacity();
        block.insert(block.partition_point(is_after), item);
        let upper = (block.len() == MAX_BLOCK_ITEMS).then(|| block.split_off(MAX_BLOCK_ITEMS / 2));
        if upper.is_some() {
            block.shrink_to_fit();
        }
        self.capacity += block.capacity();
        if let Some(upper) = upper {
            self.capacity += upper.capacity();
            self.blocks.insert(number + 1, upper);
        }
        self.len += 1;
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, mut rank: usize) -> Option<&T> {
        for block in &self.blocks {
            match rank.checked_sub(block.len()) {
                Some(rest) => rank = rest,
                None => return block.get(rank),
            }
        }
        None
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.blocks.iter().flatten()
    }

    /// Heap memory in bytes, without the memory that the items own.
    pub(super) fn held_bytes(&self) -> usize {
        self.capacity * size_of::<T>() + self.blocks.capacity() * size_of::<Vec<T>>()
    }
}
