//! The branches of the tree, and its balance.

use super::leaf::{Leaf, MAX_LEAF_BYTES};
use super::probe::Probe;
use std::sync::Arc;

const MAX_CHILDREN: usize = if cfg!(test) { 8 } else { 64 };

/// All leaves have the same depth, and only the root can be empty.
#[derive(Debug, Clone)]
pub(super) enum Node {
    Leaf(Arc<Leaf>),
    Branch(Arc<Branch>),
}

/// The lowest key that a child can have.
#[derive(Debug, Clone)]
struct Separator {
    head: u64,
    key: Arc<[u8]>,
}

#[derive(Debug, Clone)]
pub(super) struct Branch {
    /// One for each child but the first. They change rarely, so the copies of a branch share them.
    separators: Arc<Vec<Separator>>,
    pub(super) children: Vec<Node>,
}

impl Branch {
    pub(super) fn child_of(&self, probe: Probe<'_>) -> usize {
        self.separators.partition_point(|Separator { head, key }| Probe { head: *head, key } <= probe)
    }

    /// Merges a child that is too small with a neighbour, and splits one that is too large.
    fn balance(&mut self, mut index: usize) {
        if self.children[index].is_underfull() && self.children.len() > 1 {
            index = index.saturating_sub(1);
            let separator = Arc::make_mut(&mut self.separators).remove(index);
            let upper = self.children.remove(index + 1);
            self.children[index].append(separator, &upper);
        }
        if self.children[index].is_overfull() {
            let (separator, upper) = self.children[index].split();
            Arc::make_mut(&mut self.separators).insert(index, separator);
            self.children.insert(index + 1, upper);
        }
    }
}

impl Node {
    pub(super) fn leaf_of(&self, probe: Probe<'_>) -> &Leaf {
        match self {
            Node::Leaf(leaf) => leaf,
            Node::Branch(branch) => branch.children[branch.child_of(probe)].leaf_of(probe),
        }
    }

    /// Passes the leaf of a key to `change`, which returns `None` if it leaves the leaf as it is.
    pub(super) fn change<T>(
        &mut self,
        probe: Probe<'_>,
        change: impl FnOnce(&mut Arc<Leaf>) -> Option<T>,
    ) -> Option<T> {
        let branch = match self {
            Node::Leaf(leaf) => return change(leaf),
            Node::Branch(branch) => Arc::make_mut(branch),
        };
        let index = branch.child_of(probe);
        let outcome = branch.children[index].change(probe, change)?;
        branch.balance(index);
        Some(outcome)
    }

    /// Adds a level above a root that is too large, or removes a root that has one child.
    pub(super) fn adjust_height(&mut self) {
        if self.is_overfull() {
            let (separator, upper) = self.split();
            let root = Branch { separators: Arc::new(vec![separator]), children: vec![self.clone(), upper] };
            *self = Node::Branch(Arc::new(root));
        } else if let Node::Branch(branch) = self
            && let [only] = &branch.children[..]
        {
            *self = only.clone();
        }
    }

    fn is_underfull(&self) -> bool {
        match self {
            Node::Leaf(leaf) => leaf.size() < MAX_LEAF_BYTES / 4,
            Node::Branch(branch) => branch.children.len() < MAX_CHILDREN / 4,
        }
    }

    fn is_overfull(&self) -> bool {
        match self {
            Node::Leaf(leaf) => leaf.size() > MAX_LEAF_BYTES && leaf.len() > 1,
            Node::Branch(branch) => branch.children.len() > MAX_CHILDREN,
        }
    }

    /// Takes the upper half.
    fn split(&mut self) -> (Separator, Node) {
        match self {
            Node::Leaf(leaf) => {
                let upper = Arc::make_mut(leaf).split();
                let (last, first) = (leaf.entry(leaf.len() - 1).0, upper.entry(0).0);
                // The shortest prefix that separates the two leaves.
                let key = &first[..=last.iter().zip(first).take_while(|(one, other)| one == other).count()];
                (Separator { head: Probe::new(key).head, key: key.into() }, Node::Leaf(Arc::new(upper)))
            }
            Node::Branch(branch) => {
                let Branch { separators, children } = Arc::make_mut(branch);
                let separators = Arc::make_mut(separators);
                let half = children.len() / 2;
                let upper = Branch {
                    separators: Arc::new(separators.split_off(half)),
                    children: children.split_off(half),
                };
                (separators.remove(half - 1), Node::Branch(Arc::new(upper)))
            }
        }
    }

    /// Adds the contents of the next node of the same depth.
    fn append(&mut self, separator: Separator, upper: &Node) {
        match (self, upper) {
            (Node::Leaf(lower), Node::Leaf(upper)) => Arc::make_mut(lower).append(upper),
            (Node::Branch(lower), Node::Branch(upper)) => {
                let Branch { separators, children } = Arc::make_mut(lower);
                Arc::make_mut(separators)
                    .extend([separator].into_iter().chain(upper.separators.iter().cloned()));
                children.extend_from_slice(&upper.children);
            }
            _ => unreachable!("all leaves have the same depth"),
        }
    }
}
