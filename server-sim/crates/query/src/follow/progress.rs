//! The journalled progress of a query through the initial rows and the commits of its tables.
//!
//! | Key after [`KeyKind::Follow`] | Value |
//! | --- | --- |
//! | `k`, and the number of a [use](super::FollowedTable) in one byte | The key of the last initial row so far. Empty after all rows. |
//! | `o`, and the shard of a log | Empty. The entry exists while the position is within a commit. |

use crate::state_table::{KeyKind, StateTable};
use bytes::Bytes;
use hstream_store::ShardId;
use std::collections::{BTreeMap, BTreeSet};

const CURSOR: u8 = b'k';
const OPEN: u8 = b'o';

/// The entries of the kind [`KeyKind::Follow`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(super) cursors: BTreeMap<u8, Bytes>,
    pub(super) open: BTreeSet<ShardId>,
}

impl Progress {
    pub fn of(table: &StateTable) -> Progress {
        let mut progress = Progress::default();
        for (key, value) in table.about(KeyKind::Follow) {
            match KeyKind::Follow.of(key) {
                Some([CURSOR, number]) => _ = progress.cursors.insert(*number, value.clone()),
                Some([OPEN, shard @ ..]) => {
                    progress.open.extend(shard.try_into().map(ShardId::from_be_bytes))
                }
                _ => {}
            }
        }
        progress
    }

    /// Adds the progress of a copied view, whose uses have the numbers from `first` on.
    pub fn include(&mut self, view: &Progress, first: u8) {
        self.cursors
            .extend(view.cursors.iter().map(|(number, key)| (first.saturating_add(*number), key.clone())));
        self.open.extend(&view.open);
    }

    pub(super) fn is_built(&self, number: u8) -> bool {
        self.cursors.get(&number).is_some_and(Bytes::is_empty)
    }

    /// Whether a query with this many uses of tables has all initial rows, and only whole commits.
    pub fn is_complete(&self, uses: usize) -> bool {
        self.open.is_empty() && (0..=u8::MAX).take(uses).all(|number| self.is_built(number))
    }

    /// Returns the journal changes that turn `before` into this.
    pub fn changes_since(&self, before: &Progress) -> Vec<(Bytes, Option<Bytes>)> {
        let moved = self.cursors.iter().filter(|(number, key)| before.cursors.get(number) != Some(key));
        let moved = moved.map(|(number, key)| (KeyKind::Follow.key(&[CURSOR, *number]), Some(key.clone())));
        let toggled = self.open.symmetric_difference(&before.open).map(|shard| {
            let key = KeyKind::Follow.key(&[&[OPEN][..], &shard.to_be_bytes()].concat());
            (key, self.open.contains(shard).then(Bytes::new))
        });
        moved.chain(toggled).collect()
    }
}
