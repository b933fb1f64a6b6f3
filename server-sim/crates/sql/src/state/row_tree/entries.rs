//! Iterates over a range of the tree, from either end.

use super::leaf::Leaf;
use super::node::{Branch, Node};
use super::probe::Probe;
use crate::state::key_range::KeyRange;
use smallvec::SmallVec;

/// The branches above a leaf, each with the index of its child.
type Path<'a> = SmallVec<[(&'a Branch, usize); 6]>;

/// The position before an entry of a leaf, or after its last one.
#[derive(Clone)]
struct Position<'a> {
    path: Path<'a>,
    leaf: &'a Leaf,
    index: usize,
}

impl<'a> Position<'a> {
    /// The position before the first key that is at least `key`. `None` stands for the end of `node`.
    fn seek(mut path: Path<'a>, mut node: &'a Node, key: Option<&[u8]>) -> Position<'a> {
        let probe = key.map(Probe::new);
        loop {
            match node {
                Node::Branch(branch) => {
                    let index = probe.map_or(branch.children.len() - 1, |probe| branch.child_of(probe));
                    path.push((branch, index));
                    node = &branch.children[index];
                }
                Node::Leaf(leaf) => {
                    let (Ok(index) | Err(index)) = match probe {
                        Some(Probe { key: [], .. }) => Err(0),
                        Some(probe) => leaf.search(probe),
                        None => Err(leaf.len()),
                    };
                    return Position { path, leaf, index };
                }
            }
        }
    }

    /// Moves to the start of the next leaf, or to the end of the previous one.
    fn leave_leaf(&mut self, is_forward: bool) -> Option<()> {
        loop {
            let (branch, index) = self.path.pop()?;
            let index = if is_forward { index + 1 } else { index.wrapping_sub(1) };
            if let Some(child) = branch.children.get(index) {
                self.path.push((branch, index));
                *self = Position::seek(std::mem::take(&mut self.path), child, is_forward.then_some(&[]));
                return Some(());
            }
        }
    }
}

pub(super) fn leaves(root: &Node) -> impl Iterator<Item = &Leaf> {
    let mut position = Position::seek(Path::new(), root, Some(&[]));
    let first = position.leaf;
    [first].into_iter().chain(std::iter::from_fn(move || position.leave_leaf(true).map(|()| position.leaf)))
}

/// The keys and values between two positions.
pub(crate) struct Entries<'a> {
    front: Position<'a>,
    back: Position<'a>,
}

impl<'a> Entries<'a> {
    pub(super) fn new(root: &'a Node, range: &KeyRange) -> Entries<'a> {
        let end = range.end.as_deref().map(|end| end.max(&range.start));
        let seek = |key| Position::seek(Path::new(), root, key);
        Entries { front: seek(Some(&range.start)), back: seek(end) }
    }

    /// Counts the entries leaf by leaf, up to `max`.
    pub(super) fn count_to(mut self, max: usize) -> usize {
        let mut count = 0;
        while count < max {
            let is_last = std::ptr::eq(self.front.leaf, self.back.leaf);
            count += if is_last { self.back.index } else { self.front.leaf.len() } - self.front.index;
            if is_last || self.front.leave_leaf(true).is_none() {
                break;
            }
        }
        count.min(max)
    }

    fn has_more(&self) -> bool {
        !std::ptr::eq(self.front.leaf, self.back.leaf) || self.front.index < self.back.index
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while self.has_more() {
            if self.front.index < self.front.leaf.len() {
                self.front.index += 1;
                return Some(self.front.leaf.entry(self.front.index - 1));
            }
            self.front.leave_leaf(true)?;
        }
        None
    }
}

impl DoubleEndedIterator for Entries<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        while self.has_more() {
            if self.back.index > 0 {
                self.back.index -= 1;
                return Some(self.back.leaf.entry(self.back.index));
            }
            self.back.leave_leaf(false)?;
        }
        None
    }
}
