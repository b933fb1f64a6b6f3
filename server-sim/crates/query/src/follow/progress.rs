//! The journalled progress of a query through the initial rows and the commits of its tables.
//!
//! | Key after [`KeyKind::Follow`] | Value |
//! | --- | --- |
//! | `k`, and the number of a [use](super::FollowedTable) in one byte | The key of the last initial row so far. Empty after all rows. |
//! | `o`, and the shard of a log | The time of its last change. The entry exists while the position is within a commit. |
//! | `n` | The notices at the last [boundary](super::Boundary). |
//! | `r` | The result that a feed keeps back. See `run/commit_ends.rs`. |

use crate::notice::Notice;
use crate::state_table::{KeyKind, StateTable, stored_number};
use bytes::Bytes;
use hstream_store::ShardId;
use prost::Message as _;
use std::collections::BTreeMap;

const CURSOR: u8 = b'k';
const OPEN: u8 = b'o';
const NOTICES: u8 = b'n';

#[derive(prost::Message)]
struct StoredNotices {
    #[prost(message, repeated, tag = "1")]
    notices: Vec<Notice>,
}

/// The entries of the kind [`KeyKind::Follow`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(super) cursors: BTreeMap<u8, Bytes>,
    pub(super) open: BTreeMap<ShardId, u64>,
    /// `None` before the first boundary.
    pub notices: Option<Vec<Notice>>,
}

impl Progress {
    pub fn of(table: &StateTable) -> Progress {
        let mut progress = Progress::default();
        for (key, value) in table.about(KeyKind::Follow) {
            match KeyKind::Follow.of(key) {
                Some([CURSOR, number]) => _ = progress.cursors.insert(*number, value.clone()),
                Some([OPEN, shard @ ..]) => {
                    let time_ms = table.number(key).unwrap_or(0);
                    progress
                        .open
                        .extend(shard.try_into().map(|shard| (ShardId::from_be_bytes(shard), time_ms)));
                }
                Some([NOTICES]) => {
                    progress.notices = StoredNotices::decode(&value[..]).ok().map(|stored| stored.notices)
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

    /// Returns the key of the last initial row of a use so far. It is empty after all rows.
    pub fn cursor(&self, number: u8) -> Option<&[u8]> {
        self.cursors.get(&number).map(Bytes::as_ref)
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
        let closed = before.open.keys().filter(|shard| !self.open.contains_key(shard));
        let changed = self.open.keys().filter(|shard| self.open.get(shard) != before.open.get(shard));
        let toggled = closed.chain(changed).map(|shard| {
            let key = KeyKind::Follow.key(&[&[OPEN][..], &shard.to_be_bytes()].concat());
            (key, self.open.get(shard).copied().map(stored_number))
        });
        let notices = self.notices.as_ref().filter(|_| self.notices != before.notices).cloned();
        let notices = notices.map(|notices| {
            (KeyKind::Follow.key(&[NOTICES]), Some(StoredNotices { notices }.encode_to_vec().into()))
        });
        moved.chain(toggled).chain(notices).collect()
    }
}
