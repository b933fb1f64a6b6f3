//! The stored ack window of a shard.
//!
//! A checkpoint cannot pass an unsettled record. Without a snapshot, the next owner would lose that record's delay and
//! attempts, and redeliver every record that was acknowledged after it. An outdated snapshot only causes
//! redeliveries, because acknowledgements are final within an incarnation.

mod pages;

pub(super) use pages::StoredPages;

use super::ack_window::Joined;
use super::definition::{Definition, SNAPSHOTS};
use super::part::Part;
use super::schedule::ListHead;
use crate::error::Result;
use hstream_store::{Lsn, MetaStore, ShardId, Versioned};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;

/// Consecutive unsettled records of one batch with the same history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OpenRecords {
    pub(super) lsn: Lsn,
    pub(super) indexes: Range<u32>,
    /// Attempts that have begun.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) attempts: u32,
    /// The end of their delay in milliseconds since the Unix epoch, or 0.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) due_ms: u64,
    /// The reason, possibly empty, if they wait for the dead-letter stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) rejected: Option<String>,
    /// The place of a single record that was scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) joined: Option<Joined>,
}

impl OpenRecords {
    pub(super) fn start(&self) -> Part {
        Part { lsn: self.lsn, first: self.indexes.start }
    }
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

/// A snapshot of an ack window. Every record before `end` is settled, unless it is in `open` or in the schedule.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// The first record that the snapshot does not cover.
    pub(super) end: Part,
    /// In record order.
    pub(super) open: Vec<OpenRecords>,
    pub(super) schedule: Option<ListHead>,
}

impl Snapshot {
    /// Adds the next records, merged with the last ones if possible.
    pub(super) fn push(&mut self, next: OpenRecords) {
        let is_continued = |last: &&mut OpenRecords| {
            (last.lsn, last.indexes.end, last.attempts, last.due_ms, &last.rejected)
                == (next.lsn, next.indexes.start, next.attempts, next.due_ms, &next.rejected)
                && last.joined.or(next.joined).is_none()
        };
        match self.open.last_mut().filter(is_continued) {
            Some(last) => last.indexes.end = next.indexes.end,
            None => self.open.push(next),
        }
    }

    /// Returns the last batch that the snapshot refers to.
    pub(super) fn last_batch(&self) -> Lsn {
        self.end.last_batch_before()
    }

    /// Returns what the snapshot adds to a checkpoint, or `None` if the checkpoint has passed it.
    pub(super) fn after(mut self, checkpoint: Lsn) -> Option<Self> {
        self.open.retain(|open| open.lsn > checkpoint);
        (self.last_batch() > checkpoint).then_some(self)
    }

    /// Prefix of the snapshots of a subscription's incarnation.
    pub(super) fn prefix(definition: &Definition) -> String {
        format!("{SNAPSHOTS}{}/", definition.incarnation)
    }

    /// Decodes metadata entries, by incarnation and shard. The records from an unreadable page on are redelivered.
    pub(super) fn decode_all(
        entries: &[(String, Versioned)],
    ) -> BTreeMap<(u64, ShardId), (Self, StoredPages)> {
        let mut pages: BTreeMap<_, BTreeMap<usize, &[u8]>> = BTreeMap::new();
        for (key, found) in entries {
            if let Some(of_shard) = Definition::parse_checkpoint(key) {
                let number = key.split('/').nth(3).map_or(Some(0), |number| number.parse().ok());
                pages.entry(of_shard).or_default().extend(number.map(|number| (number, &found.value[..])));
            }
        }
        pages.into_iter().map(|(of_shard, pages)| (of_shard, pages::decode(&pages))).collect()
    }

    pub(super) async fn read(
        definition: &Definition,
        meta: &dyn MetaStore,
    ) -> Result<BTreeMap<ShardId, (Self, StoredPages)>> {
        let stored = Self::decode_all(&meta.list(&Self::prefix(definition)).await?);
        Ok(stored.into_iter().map(|((_, shard), stored)| (shard, stored)).collect())
    }
}
